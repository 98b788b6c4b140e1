//! Turns a server's readings into findings, without any I/O.

use std::time::Duration;

use super::memory::Memory;
use super::{Readings, SETTINGS, aof};
use crate::backend::common::failure::Failure;
use crate::backend::redis::codec::failure::NEEDED_REPLICAS;
use crate::backend::redis::codec::server_info::{field, version};
use crate::backend::redis::session::aof::dropped_commands;
use crate::id::Readable;
use crate::node::{
    Cause, Examination, FindingKind, Forecast, Level, NodeErrorKind, Persistence, Severity, is_this_machine,
};

/// Why a value could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unread {
    reason: String,
    /// Whether the user lacks, or may lack, a permission. If not, the read failed for another
    /// reason.
    pub(super) is_about_permissions: bool,
}

impl Unread {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_about_permissions: false }
    }

    pub(super) fn denied(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_about_permissions: true }
    }
}

/// Converts a failure into an [`Unread`]. Strips the arguments that the server echoes, so that
/// identical reasons are only reported once.
pub(super) fn unread(failure: &Failure) -> Unread {
    let reason = failure.detail.split(", with args").next().unwrap_or_default();
    if failure.cause == Cause::NoPermission { Unread::denied(reason) } else { Unread::new(reason) }
}

/// How this client is connected.
pub(super) struct Client<'a> {
    pub(super) user: &'a str,
    pub(super) host: &'a str,
    pub(super) has_tls: bool,
    pub(super) has_password: bool,
    pub(super) has_guard: bool,
    pub(super) trusts_aof: bool,
}

pub(super) fn eviction_policy(info: &str) -> Option<&str> {
    field(info, "maxmemory_policy")
}

/// Whether to check if the default user needs a password. A client that logs in as the default user
/// without a password already knows the answer. One that sends a password does not, because the
/// server may accept any password. For other users, the check is skipped if the server is on this
/// machine.
pub(super) fn must_examine_default_user(host: &str, username: Option<&str>, has_password: bool) -> bool {
    match username {
        None | Some("default") => has_password,
        Some(_) => !is_this_machine(host),
    }
}

/// The value in a reply to CONFIG GET.
pub(super) fn setting(reply: Option<&[&str]>, name: &str) -> Result<String, Unread> {
    match reply {
        Some([found, value]) if *found == name => Ok((*value).to_owned()),
        _ => Err(Unread::new("the server does not report it")),
    }
}

pub(super) fn judge(readings: &Readings, client: &Client<'_>) -> Examination {
    let mut judgement =
        Judgement { info: &readings.info, found: Vec::new(), forecasts: Vec::new(), unread: Vec::new() };
    judgement.topology();
    judgement.eviction();
    judgement.memory();
    judgement.writes(readings.refusal.as_ref());
    judgement.persistence(readings, client);
    judgement.disk_failures(readings);
    judgement.replay(readings);
    judgement.replicas(readings, client);
    judgement.demotion(readings);
    judgement.idle_timeout(readings);
    judgement.connection_limit(readings);
    judgement.permissions(readings, client);
    judgement.encryption(client);
    judgement.password(readings, client);
    judgement.unreadable();
    Examination { forecasts: judgement.forecasts, ..Examination::new(judgement.found) }
}

/// The findings for a server that lacks an id. Such a server is usually a managed cache.
pub(super) fn without_id(field: &'static str, info: &str) -> Vec<FindingKind> {
    let mut findings = vec![FindingKind::Unidentified { field }];
    if eviction_policy(info).is_none() {
        findings.push(FindingKind::Other {
            severity: Severity::Warning,
            what: "does not report its eviction policy; by default, most providers can evict held locks"
                .to_owned(),
            advice: Some("turn eviction off in the provider's settings".to_owned()),
        });
    }
    findings
}

struct Judgement<'a> {
    info: &'a str,
    found: Vec<FindingKind>,
    forecasts: Vec<Forecast>,
    /// The unknown settings, with the reasons.
    unread: Vec<(String, Unread)>,
}

impl Judgement<'_> {
    /// Checks the server's version and topology.
    fn topology(&mut self) {
        if let Some(version) = version(self.info) {
            self.found.push(FindingKind::Version { version: version.to_owned() });
        }
        match field(self.info, "cluster_enabled") {
            Some("0") => self.found.push(FindingKind::IndependentMaster),
            Some(_) => self.found.push(FindingKind::ClusterMember),
            None => self.not_in_info("cluster_enabled"),
        }
        match self.number("connected_slaves") {
            Some(0) => {}
            Some(count) => self.found.push(FindingKind::HasReplicas { count }),
            None => self.not_in_info("connected_slaves"),
        }
        if field(self.info, "loading") == Some("1") {
            self.found.push(FindingKind::Loading);
        }
    }

    /// Reports a server that does not accept writes. `refusal` is its error reply to a test write.
    fn writes(&mut self, refusal: Option<&Failure>) {
        if let Some(refusal) = refusal
            && refuses_all_writes(refusal)
        {
            let setting = (refusal.cause == Cause::NoReplicas).then(|| NEEDED_REPLICAS.to_owned());
            self.found.push(FindingKind::RefusesWrites { reason: refusal.detail.clone(), setting });
            return;
        }

        // INFO only has this field while `min-replicas-to-write` is enabled. Early Redis 6 releases
        // let scripts write regardless, so the test write may have succeeded.
        if self.number("min_slaves_good_slaves") == Some(0) {
            self.found.push(FindingKind::LacksReplicas { setting: NEEDED_REPLICAS.to_owned() });
        }
    }

    fn eviction(&mut self) {
        let Some(policy) = eviction_policy(self.info) else { return self.not_in_info("maxmemory_policy") };
        let maxmemory = self.number("maxmemory");
        match (policy, maxmemory) {
            ("noeviction", _) => self.found.push(FindingKind::NeverEvicts),
            // All other policies can evict keys with a TTL, which every lock has.
            (_, Some(maxmemory)) => {
                self.found.push(FindingKind::Evicts { policy: policy.to_owned(), maxmemory });
            }
            (_, None) => self.found.push(FindingKind::MayEvict { policy: policy.to_owned() }),
        }
    }

    fn memory(&mut self) {
        let Some(memory) = Memory::from_info(self.info) else { return };

        self.found.extend(memory.finding());
        self.forecasts.push(memory.forecast());
    }

    /// Reports whether locks survive a restart.
    fn persistence(&mut self, readings: &Readings, client: &Client<'_>) {
        let [fsync, save, ..] = &readings.settings;
        let Some(aof_enabled) = field(self.info, "aof_enabled") else {
            return self.not_in_info("aof_enabled");
        };

        if aof_enabled != "1" {
            let persistence = match save {
                Ok(save) if save.is_empty() => Persistence::Nothing,
                Ok(_) => Persistence::Snapshots,
                Err(_) => Persistence::NoAppendOnlyFile,
            };
            return self.forgets(persistence);
        }

        match fsync {
            Ok(fsync) if fsync == "always" => self.found.extend(durability(readings, client)),
            Ok(fsync) => self.forgets(Persistence::AppendOnly { fsync: fsync.clone() }),
            Err(why) => self.unread.push((SETTINGS[0].to_owned(), why.clone())),
        }
    }

    /// Reports a failed write to disk, if it makes the server refuse locks.
    fn disk_failures(&mut self, readings: &Readings) {
        // The failed status is still reported after `appendonly no`, but the server ignores it
        // then.
        if field(self.info, "aof_enabled") != Some("0") && self.has_failed("aof_last_write_status") {
            self.found.push(FindingKind::DiskFails { file: "append only file" });
        }
        if !self.has_failed("rdb_last_bgsave_status") {
            return;
        }

        // With either of these settings, the server keeps accepting writes after a failed snapshot.
        let [_, save, _, _, stops_writes] = &readings.settings;
        if stops_writes.as_deref() == Ok("no") || save.as_deref() == Ok("") {
            return;
        }

        match (stops_writes, save) {
            (Ok(_), Ok(_)) => self.found.push(FindingKind::DiskFails { file: "snapshot" }),
            (Err(why), _) | (_, Err(why)) => {
                let what = "whether it grants locks although its last snapshot failed";
                self.unread.push((what.to_owned(), why.clone()));
            }
        }
    }

    fn has_failed(&self, status: &str) -> bool {
        field(self.info, status).is_some_and(|status| status != "ok")
    }

    /// Reports why a replay of the append only file was incomplete, or could be.
    fn replay(&mut self, readings: &Readings) {
        if field(self.info, "aof_enabled") != Some("1") {
            return;
        }

        if let Some(count @ 1..) = dropped_commands(self.info) {
            self.found.push(FindingKind::Other {
                severity: Severity::Warning,
                what: format!(
                    "dropped commands when it read its append only file (unexpected_error_replies:{count}), so \
                     restarts lose locks and cost a quarantine"
                ),
                advice: Some(
                    "add `~* +@all` to the default user in the server's ACL file; that user can stay \
                     disabled".to_owned(),
                ),
            });
        }

        if readings.loads_truncated_aof && self.found.iter().any(|kind| matches!(kind, FindingKind::Durable))
        {
            self.found.push(FindingKind::Other {
                severity: Severity::Note,
                what: "would start from a truncated append only file (aof-load-truncated yes)".to_owned(),
                advice: Some(
                    "with trustAof, set aof-load-truncated no, and delete damaged data instead of repairing it"
                        .to_owned(),
                ),
            });
        }
    }

    /// Reports if `repl-backlog-ttl` cannot be read on Redis 6. That version does not count the
    /// bytes that it received as a replica, so the restart guard needs the setting to tell a
    /// harmless backup from replaced data.
    fn replicas(&mut self, readings: &Readings, client: &Client<'_>) {
        if client.has_guard
            && field(self.info, "total_net_repl_input_bytes").is_none()
            && let Err(why) = &readings.settings[0]
        {
            let what = "whether a backup that connects as a replica causes a quarantine (repl-backlog-ttl)";
            self.unread.push((what.to_owned(), why.clone()));
        }
    }

    /// Reports a server that would keep granting locks as a replica.
    fn demotion(&mut self, readings: &Readings) {
        if !readings.hides_demotion {
            return;
        }

        self.found.push(FindingKind::Other {
            severity: Severity::Warning,
            what: "would keep granting locks after a failover has made it a replica (replica-read-only no)"
                .to_owned(),
            advice: Some("set `replica-read-only yes` there".to_owned()),
        });
    }

    fn forgets(&mut self, persistence: Persistence) {
        self.found.push(FindingKind::ForgetsOnRestart { persistence });
    }

    fn idle_timeout(&mut self, readings: &Readings) {
        let [_, _, timeout, ..] = &readings.settings;
        let timeout = match timeout {
            Ok(timeout) => timeout,
            Err(why) => return self.unread.push(("timeout".to_owned(), why.clone())),
        };

        match timeout.parse() {
            Ok(0) => {}
            Ok(seconds) => self.found.push(FindingKind::ClosesIdle { after: Duration::from_secs(seconds) }),
            Err(_) => self.unread.push(("timeout".to_owned(), Unread::new("it is not a number"))),
        }
    }

    fn connection_limit(&mut self, readings: &Readings) {
        // Only newer versions report the limit in INFO.
        let [_, _, _, maxclients, _] = &readings.settings;
        let limit = match (self.number("maxclients"), maxclients) {
            (Some(limit), _) => Some(limit),
            (None, Ok(setting)) => setting.parse().ok(),
            (None, Err(why)) => return self.unread.push(("maxclients".to_owned(), why.clone())),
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
            self.found.push(if has_many_clients { finding } else { as_note(&finding) });
        }
        self.forecasts.push(forecast);
    }

    fn permissions(&mut self, readings: &Readings, client: &Client<'_>) {
        let missing = match &readings.missing {
            Ok(missing) => missing,
            Err(why) => {
                let what = format!("the permissions of user {}", client.user);
                return self.unread.push((what, why.clone()));
            }
        };

        let finding = if !missing.is_empty() {
            FindingKind::NotPermitted { user: client.user.to_owned(), missing: missing.clone() }
        } else if readings.must_poll {
            FindingKind::Other {
                severity: Severity::Note,
                what: "does not allow CLIENT TRACKING, so waiters poll and are not served in order"
                    .to_owned(),
                advice: Some(format!("ACL SETUSER {} +client|tracking", Readable(client.user))),
            }
        } else {
            FindingKind::Permitted
        };
        self.found.push(finding);
    }

    fn encryption(&mut self, client: &Client<'_>) {
        if client.has_tls {
            self.found.push(FindingKind::Encrypted);
        } else if !is_this_machine(client.host) {
            self.found.push(FindingKind::PlainText);
        }
    }

    /// Reports a server that anybody can use without a password.
    fn password(&mut self, readings: &Readings, client: &Client<'_>) {
        match &readings.open {
            Some(Ok(true)) if client.user == "default" => self.found.push(FindingKind::UnusedPassword),
            Some(Ok(true)) => self.found.push(FindingKind::NoPassword),
            Some(Ok(false)) => {}
            Some(Err(why)) => {
                self.unread.push(("whether its default user has a password".to_owned(), why.clone()));
            }
            // This client has connected as the default user, without a password.
            None if !client.has_password && !is_this_machine(client.host) => {
                self.found.push(FindingKind::NoPassword);
            }
            None => {}
        }
    }

    /// Reports everything that could not be read, grouped by reason.
    fn unreadable(&mut self) {
        for (what, Unread { reason, .. }) in std::mem::take(&mut self.unread) {
            let known = self.found.iter_mut().find_map(|kind| match kind {
                FindingKind::Unreadable { what, reason: known } if *known == reason => Some(what),
                _ => None,
            });
            match known {
                Some(list) => list.push(what),
                None => self.found.push(FindingKind::Unreadable { what: vec![what], reason }),
            }
        }
    }

    fn number(&self, name: &str) -> Option<u64> {
        field(self.info, name)?.parse().ok()
    }

    fn not_in_info(&mut self, name: &str) {
        self.unread.push((name.to_owned(), Unread::new("it is not in the server's INFO")));
    }
}

/// Whether the error means that the server rejects all writes. A missing permission does not count,
/// because it has its own finding.
fn refuses_all_writes(refusal: &Failure) -> bool {
    refusal.kind == NodeErrorKind::ReadOnly || refusal.cause == Cause::ClusterDown
}

fn as_note(finding: &FindingKind) -> FindingKind {
    FindingKind::Other { severity: Severity::Note, what: finding.to_string(), advice: finding.advice() }
}

/// The findings for a server that syncs each write.
fn durability(readings: &Readings, client: &Client<'_>) -> Vec<FindingKind> {
    let defects = aof::defects(readings);
    if defects.is_empty() {
        return vec![FindingKind::Durable];
    }

    let severity = if client.trusts_aof { Severity::Warning } else { Severity::Note };
    let findings = defects.iter().map(|defect| FindingKind::Other {
        severity,
        what: format!("can lose locks in a restart: {}", defect.cause),
        advice: Some(defect.remedy.to_owned()),
    });
    findings.collect()
}

#[cfg(test)]
mod tests;
