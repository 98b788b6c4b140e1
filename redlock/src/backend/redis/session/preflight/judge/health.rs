//! The checks of a server's capacity, persistence and access.
//!
//! They can only add findings. No lock relies on them: the restart guard covers a server that loses
//! data, and one that refuses writes grants nothing.

use std::time::Duration;

use super::{Client, Judgement};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::server_info::field;
use crate::backend::redis::session::aof::dropped_commands;
use crate::backend::redis::session::preflight::memory::Memory;
use crate::backend::redis::session::preflight::unread::Unread;
use crate::backend::redis::session::preflight::{Readings, aof, findings};
use crate::id::Readable;
use crate::node::{Cause, Code, Finding, Forecast, Level, NodeErrorKind, Severity, is_this_machine};

impl Judgement<'_> {
    /// Reports a server that does not accept writes.
    pub(super) fn writes(&mut self) {
        if let Some(refusal) = &self.readings.refusal
            && refuses_all_writes(refusal)
        {
            return self.add(match refusal.cause {
                Cause::NoReplicas => findings::refuses_without_replicas(&refusal.to_string()),
                _ => Finding::refuses_writes(&refusal.to_string()),
            });
        }

        // INFO only has this field while `min-replicas-to-write` is enabled. Early Redis 6 releases
        // let scripts write regardless, so the test write may have succeeded.
        if self.number("min_slaves_good_slaves") == Some(0) {
            self.add(findings::lacks_replicas());
        }
    }

    pub(super) fn memory(&mut self) {
        let Some(memory) = Memory::from_info(&self.readings.info) else { return };

        self.found.extend(memory.finding());
        self.forecasts.push(memory.forecast());
    }

    /// Reports whether locks survive a restart.
    pub(super) fn persistence(&mut self) {
        let settings = &self.readings.settings;
        let Some(aof_enabled) = field(&self.readings.info, "aof_enabled") else {
            return self.not_in_info("aof_enabled");
        };

        if aof_enabled != "1" {
            return self.add(findings::has_no_aof(settings.get("save").ok()));
        }

        match settings.get("appendfsync") {
            // With this setting nothing is synced while the server writes a snapshot or rewrites
            // its AOF.
            Ok("always") if settings.is("no-appendfsync-on-rewrite", "yes") => {
                self.add(findings::syncs_late("always, no-appendfsync-on-rewrite yes"));
            }
            Ok("always") => self.found.extend(durability(self.readings, self.client)),
            Ok(fsync) => self.add(findings::syncs_late(fsync)),
            Err(why) => self.unread.push(("appendfsync".to_owned(), why)),
        }
    }

    /// Reports a failed write to disk, if it makes the server refuse locks.
    pub(super) fn disk_failures(&mut self) {
        // The failed status is still reported after `appendonly no`, but the server ignores it
        // then.
        if field(&self.readings.info, "aof_enabled") != Some("0") && self.has_failed("aof_last_write_status")
        {
            self.add(findings::disk_fails("append only file"));
        }
        if !self.has_failed("rdb_last_bgsave_status") {
            return;
        }

        // With either of these settings, the server keeps accepting writes after a failed snapshot.
        let save = self.readings.settings.get("save");
        let stops_writes = self.readings.settings.get("stop-writes-on-bgsave-error");
        if stops_writes == Ok("no") || save == Ok("") {
            return;
        }

        match (stops_writes, save) {
            (Ok(_), Ok(_)) => self.add(findings::disk_fails("snapshot")),
            (Err(why), _) | (_, Err(why)) => {
                let what = "whether it grants locks although its last snapshot failed";
                self.unread.push((what.to_owned(), why));
            }
        }
    }

    fn has_failed(&self, status: &str) -> bool {
        field(&self.readings.info, status).is_some_and(|status| status != "ok")
    }

    /// Reports why a replay of the append only file was incomplete, or could be.
    pub(super) fn replay(&mut self) {
        if field(&self.readings.info, "aof_enabled") != Some("1") {
            return;
        }

        if let Some(count @ 1..) = dropped_commands(&self.readings.info) {
            self.add(Code::AofReplayDenied.warning(format!(
                    "dropped commands when it read its append only file (unexpected_error_replies:{count}), so \
                     restarts lose locks and cost a quarantine"
                )).with_advice("add `~* +@all` to the default user in the server's ACL file; that user can stay \
                     disabled"));
        }

        let is_durable = self.found.iter().any(|found| found.is(Code::Durable));
        if is_durable && self.readings.settings.is("aof-load-truncated", "yes") {
            self.add(Code::AofTruncation.note("would start from a truncated append only file (aof-load-truncated yes)").with_advice("with trustAof, set aof-load-truncated no, and delete damaged data instead of repairing it"));
        }
    }

    /// Reports if `repl-backlog-ttl` cannot be read on Redis 6. That version does not count the
    /// bytes that it received as a replica, so the restart guard needs the setting to tell a
    /// harmless backup from replaced data.
    pub(super) fn replicas(&mut self) {
        if self.client.has_guard
            && field(&self.readings.info, "total_net_repl_input_bytes").is_none()
            && let Err(why) = self.readings.settings.get("appendfsync")
        {
            let what = "whether a backup that connects as a replica causes a quarantine (repl-backlog-ttl)";
            self.unread.push((what.to_owned(), why));
        }
    }

    /// Reports a server that would keep granting locks as a replica.
    pub(super) fn demotion(&mut self) {
        if !self.client.relies_on_read_only || !self.readings.settings.is("replica-read-only", "no") {
            return;
        }

        self.add(
            Code::WritableReplica
                .warning(
                    "would keep granting locks after a failover has made it a replica (replica-read-only no)",
                )
                .with_advice("set `replica-read-only yes` there"),
        );
    }

    pub(super) fn idle_timeout(&mut self) {
        let timeout = match self.readings.settings.get("timeout") {
            Ok(timeout) => timeout,
            Err(why) => return self.unread.push(("timeout".to_owned(), why)),
        };

        match timeout.parse() {
            Ok(0) => {}
            Ok(seconds) => self.add(Finding::closes_idle(Duration::from_secs(seconds))),
            Err(_) => self.unread.push(("timeout".to_owned(), Unread::new("it is not a number"))),
        }
    }

    pub(super) fn connection_limit(&mut self) {
        // Only newer versions report the limit in INFO.
        let maxclients = self.readings.settings.get("maxclients");
        let limit = match (self.number("maxclients"), maxclients) {
            (Some(limit), _) => Some(limit),
            (None, Ok(setting)) => setting.parse().ok(),
            (None, Err(why)) => return self.unread.push(("maxclients".to_owned(), why)),
        };

        let Some((clients, limit)) = self.number("connected_clients").zip(limit) else {
            return self.not_in_info("connected_clients");
        };

        // The server also counts its replicas, and its links to the other members of a Cluster.
        let replicas = self.number("connected_slaves").unwrap_or(0);
        let links = self.number("cluster_connections").unwrap_or(0);
        let connected = clients.saturating_add(replicas).saturating_add(links);
        let forecast = Forecast::of_connections(connected, limit);

        // Those extra connections must not stop a strict client, so reduce the finding to a note
        // unless the clients alone reach the threshold.
        let has_many_clients = Level::of_usage(clients, limit).is_above();
        if let Some(finding) = forecast.finding.clone() {
            self.add(if has_many_clients {
                finding
            } else {
                finding.reworded(Severity::Note, finding.text())
            });
        }
        self.forecasts.push(forecast);
    }

    pub(super) fn permissions(&mut self) {
        let missing = match &self.readings.missing {
            Ok(missing) => missing,
            Err(why) => {
                let what = format!("the permissions of user {}", self.client.user);
                return self.unread.push((what, why.clone()));
            }
        };

        if !self.readings.unknown.is_empty() {
            self.add(findings::lacks_commands(&self.readings.unknown));
            if missing.is_empty() {
                return;
            }
        }

        let finding = if !missing.is_empty() {
            findings::not_permitted(self.client.user, missing)
        } else if self.readings.must_poll {
            Code::NoTracking
                .note("does not allow CLIENT TRACKING, so waiters poll and are not served in order")
                .with_advice(format!("ACL SETUSER {} +client|tracking", Readable(self.client.user)))
        } else {
            Code::Permitted.good("all commands allowed")
        };
        self.add(finding);
    }

    pub(super) fn encryption(&mut self) {
        if self.client.has_tls {
            self.add(Finding::encrypted());
        } else if !is_this_machine(self.client.host) {
            self.add(Finding::plain_text());
        }
    }

    /// Reports a server that anybody can use without a password.
    pub(super) fn password(&mut self) {
        match &self.readings.open {
            Some(Ok(true)) if self.client.user == "default" => self.add(findings::unused_password()),
            Some(Ok(true)) => self.add(findings::no_password()),
            Some(Ok(false)) => {}
            Some(Err(why)) => {
                self.unread.push(("whether its default user has a password".to_owned(), why.clone()));
            }
            // This client has connected as the default user, without a password.
            None if !self.client.has_password && !is_this_machine(self.client.host) => {
                self.add(findings::no_password());
            }
            None => {}
        }
    }

    /// Reports everything that could not be read, grouped by reason.
    pub(super) fn unreadable(&mut self) {
        let mut groups: Vec<(String, String)> = Vec::new();
        for (what, Unread { reason, .. }) in std::mem::take(&mut self.unread) {
            match groups.iter_mut().find(|(_, known)| *known == reason) {
                Some((list, _)) => list.extend([", ", &what]),
                None => groups.push((what, reason)),
            }
        }

        for (what, reason) in groups {
            self.add(Finding::unreadable(&what, &reason));
        }
    }
}

/// Whether the error means that the server rejects all writes. A missing permission does not count,
/// because it has its own finding.
fn refuses_all_writes(refusal: &Fault) -> bool {
    refusal.kind == NodeErrorKind::ReadOnly || refusal.cause == Cause::ClusterDown
}

/// The findings for a server that syncs each write.
fn durability(readings: &Readings, client: &Client<'_>) -> Vec<Finding> {
    let defects = aof::defects(readings);
    if defects.is_empty() {
        return vec![Code::Durable.good("writes to disk before it answers")];
    }

    let severity = if client.trusts_aof { Severity::Warning } else { Severity::Note };
    let found = defects.iter().map(|defect| {
        Code::AofUnreliable
            .finding(severity, format!("can lose locks in a restart: {}", defect.cause))
            .with_advice(defect.remedy)
    });
    found.collect()
}
