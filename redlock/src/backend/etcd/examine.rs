//! Reads the settings of an ensemble, and reports those that endanger locks.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, Client, Error, GetOptions, GetResponse, StatusResponse};
use futures::future::join3;

use super::failure::{Failure, NO_SPACE, Result, reply_within};
use super::identity::{Origin as _, unless_denied};
use super::keys::TOP;
use super::state::EtcdState;
use super::txn;
use crate::backend::connection::addresses::STRAY_ADVICE;
use crate::backend::connection::task::{sleep, within};
use crate::backend::examine::diagnosis;
use crate::backend::examine::version_numbers;
use crate::compact::join_all;
use crate::id::Instant;
use crate::node::{Code, Examination, Expiring, Finding, Identity, NodeErrorKind, unreachable_advice};

/// The oldest version that is accepted.
const MIN_VERSION: (u32, u32) = (3, 4);
/// The newest major version that this library knows.
const MAX_KNOWN_MAJOR: u32 = 3;
/// etcd's default storage quota. It is assumed for versions 3.4 and 3.5, which do not report their
/// quota.
const DEFAULT_QUOTA: u64 = 2 << 30;
/// How many round trips are measured.
const ROUND_TRIPS: usize = 3;
/// How long a starting client waits for each member. It can be short, because one member has
/// already replied, and locks do not need the others.
const START_WAIT: Duration = Duration::from_millis(250);
/// The interval at which a client checks whether the ensemble has lost its data.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(15);

impl EtcdState {
    /// Identifies the ensemble. Success shows that a majority replies, and that the user may read.
    /// Starts the quarantine of a new store.
    pub(super) async fn probe(self: Arc<Self>, until: Instant) -> Result<Identity> {
        let at_request = self.timeline();
        let (status, top, id) =
            join3(self.status(until), self.ensemble.call(until, read_top), self.read_id(until)).await;
        let version = status?.map(|status| supported(status.version())).transpose()?;

        let top = top.map_err(Failure::harmless)?;
        self.record_position(at_request, top.origin(), false);

        // Record the incarnation now, so that the checks after this probe are tied to it. Otherwise
        // the first grant would seem to come from a new cluster.
        self.record_cluster(top.origin());

        let counter_bound = match top.kvs().first() {
            Some(key) => txn::number(key.value())?,
            None => 0,
        };

        self.follow_id(id?, self.if_missing(), until).await?;
        let id_status = Some(self.quarantine.id_status());

        let instance = top.header().map(|header| format!("{:016x}", header.cluster_id()));
        Ok(Identity { instance, version, ceiling: Some(counter_bound), id_status, ..Identity::default() })
    }

    /// Polls the revision forever, to detect data loss. This lets an idle client get its quarantine
    /// over with before it next needs a lock.
    pub(super) async fn check_for_loss(self: Arc<Self>) {
        let mut pause = LOSS_CHECK_INTERVAL;
        loop {
            // If a member has ignored our auth token, it may have lost data, so read again
            // immediately. A pending read with the old token would hang, and is dropped.
            pause = tokio::select! {
                biased;
                () = self.ensemble.transport.token_replaced.notified() => Duration::ZERO,
                () = self.read_position_after(pause) => LOSS_CHECK_INTERVAL,
            };
        }
    }

    async fn read_position_after(&self, pause: Duration) {
        sleep(&*self.env, pause).await;

        // The read must be linearizable, because a lagging member would look as if it had lost
        // data.
        let at_request = self.timeline();
        let read = self.ensemble.call(self.env.now().saturating_add(self.timeout), read_top);
        if let Some(Ok(top)) = within(&*self.env, LOSS_CHECK_INTERVAL, read).await {
            self.record_position(at_request, top.origin(), false);
        }
    }

    /// Returns `None` if the user may not read the status. Many versions require the root role for
    /// it.
    async fn status(&self, until: Instant) -> Result<Option<StatusResponse>> {
        self.ensemble.call(until, read_status).await.map_err(Failure::harmless)
    }

    /// Runs the preflight checks. `is_start` means that a client is waiting for them before it
    /// takes its first lock.
    pub(super) async fn examine(self: Arc<Self>, until: Instant, is_start: bool) -> Result<Examination> {
        let status = self.status(until).await?;
        let version = match &status {
            Some(status) => self.version(status),
            None => Finding::unreadable(
                "its version, the size of its data",
                "this etcd shows its status to the root role only; locks do not need it",
            ),
        };
        let durability = "a majority of the members writes each lock to disk before it is granted";
        let mut findings = vec![version, Code::Durable.good(durability)];

        let members = self.check_members(until, is_start, &mut findings);
        let (absent_members, permissions, alarms) =
            join3(members, self.check_permissions(until), self.check_alarms(until)).await;
        findings.push(permissions);
        findings.extend(status.as_ref().map(size_finding));
        findings.extend(alarms);

        let dialer = &self.ensemble.transport.dialer;
        if dialer.access.tls.is_some() {
            findings.push(Finding::encrypted());
        }

        let mut examination = Examination {
            absent_members,
            quarantine: self.quarantine.left(),
            // The node rechecks its certificates itself: see `upkeep`.
            expiring: Expiring { recheck: None, ..dialer.expiring_certificates() },
            address_check: Some(diagnosis::on_io_thread(&self.env, &self, |state, _| {
                Box::pin(state.check_addresses())
            })),
            ..Examination::new(findings)
        };

        for _ in 0..ROUND_TRIPS {
            let sent = self.env.now();
            match self.status(until).await {
                Ok(_) => examination.round_trips.push(self.env.now().saturating_since(sent)),
                // A member that replied late has reported a different cluster than the first one.
                Err(failure) if failure.fault.kind == NodeErrorKind::Foreign => return Err(failure),
                Err(_) => {}
            }
        }
        Ok(examination)
    }

    fn version(&self, status: &StatusResponse) -> Finding {
        let version = status.version();
        match version_numbers(version) {
            Some((major, _)) if major > MAX_KNOWN_MAJOR => Code::UnknownVersion
                .note(format!("it is version {version}, which is newer than this library knows"))
                .with_advice("look for a newer release of this library"),
            _ => Finding::version(version),
        }
    }

    /// Reports the number of members, and checks each configured one. Returns a reason for each
    /// member that is not serving, or has not replied in time.
    async fn check_members(
        &self,
        until: Instant,
        is_start: bool,
        findings: &mut Vec<Finding>,
    ) -> Vec<String> {
        let request = |client: Client| async move { client.cluster_client().member_list().await };
        match self.ensemble.call(until, request).await {
            // `etcd grpc-proxy` lists only itself as a member, and sends no cluster id.
            Ok(list) if list.origin().is_none() => findings.push(
                Code::Proxy
                    .note("it is a gRPC proxy, which hides the members of its cluster")
                    .with_advice("to check the members, run `redlock doctor` with their own addresses"),
            ),
            Ok(list) => {
                findings.push(member_count_finding(list.members().len(), self.ensemble.members().len()))
            }
            Err(failure) => findings.push(unreadable("its members", &failure)),
        }

        let members = self.ensemble.members();
        let wait = if is_start { START_WAIT } else { Duration::MAX };
        let checks =
            (0..members.len()).map(|index| within(&*self.env, wait, self.member_problem(index, until)));

        let mut absent = Vec::new();
        for (member, checked) in members.iter().zip(join_all(checks).await) {
            // The member may just be far away, so a missing reply is not a warning.
            let Some(problem) = checked else {
                let what = format!("its member {} has not answered yet", member.address);
                findings.push(Code::MemberUnchecked.unknown(&what));
                absent.push(what);
                continue;
            };

            let Some(problem) = problem else { continue };

            // A stray address will not fix itself, so `redlock wait` must show the advice too.
            let text = problem.text();
            absent.push(if problem.is(Code::StrayAddress) {
                format!("{text}; {STRAY_ADVICE}")
            } else {
                text.to_owned()
            });
            findings.push(problem);
        }
        absent
    }

    /// Explains why a member is not serving, with advice. Returns `None` if it is healthy.
    async fn member_problem(&self, index: usize, until: Instant) -> Option<Finding> {
        let address = &self.ensemble.members()[index].address;

        // Use only a quarter of the remaining time, so that a hung member leaves time for the other
        // checks.
        let share = until.saturating_since(self.env.now()) / 4;
        let has_leader = reply_within(&*self.env, share, self.has_leader(index)).await;
        if let Some(reason) = self.ensemble.admission.stray_reason(index) {
            return Some(Code::StrayAddress.warning(reason).with_advice(STRAY_ADVICE));
        }

        let (what, advice) = match has_leader {
            Ok(true) => return None,
            Ok(false) => (
                format!(
                    "its member {address} has no leader: it is cut off, or a majority of the members is down"
                ),
                "check its connection to the other members",
            ),
            Err(failure) => (
                format!("its member {address} does not answer: {}", failure.fault),
                unreachable_advice(failure.fault.cause),
            ),
        };
        Some(Code::MemberDown.warning(what).with_advice(advice))
    }

    async fn has_leader(&self, index: usize) -> Result<bool> {
        let admitted = self.ensemble.admission.admit(index).await?;
        if let Some(status) = admitted.session().call(read_status).await? {
            return Ok(status.leader() != 0);
        }

        // This user may not read the status. Try a linearizable read instead, which succeeds only
        // if the member has a leader.
        admitted.session().call(read_top).await?;
        Ok(true)
    }

    /// Checks that the user may read our keys. Missing write permission is not detected until the
    /// first lock.
    async fn check_permissions(&self, until: Instant) -> Finding {
        let lock_prefix = match self.prefix.as_str() {
            "" => "redlock".to_owned(),
            prefix => format!("{prefix}:"),
        };

        for prefix in [lock_prefix, "#redlock:".to_owned()] {
            let request = |client: Client| {
                let prefix = prefix.clone();
                let options = GetOptions::new().with_prefix().with_count_only();
                async move { client.kv_client().get(prefix, Some(options)).await }
            };
            let Err(failure) = self.ensemble.call(until, request).await else { continue };
            if failure.fault.kind != NodeErrorKind::Denied {
                return unreadable("the permissions of this user", &failure);
            }

            let what = format!("this user may not read keys that begin with {prefix}");
            let advice = format!("etcdctl role grant-permission ROLE --prefix=true readwrite '{prefix}'");
            return Code::NotPermitted.error(what).with_advice(advice);
        }

        Code::Permitted.good("this user can read all required keys")
    }

    async fn check_alarms(&self, until: Instant) -> Vec<Finding> {
        let request = |client: Client| async move {
            client.maintenance_client().alarm(AlarmAction::Get, AlarmType::None, None).await
        };

        match self.ensemble.call(until, request).await {
            Ok(reply) => reply.alarms().iter().filter_map(|alarm| alarm_finding(alarm.alarm())).collect(),
            Err(failure) => vec![unreadable("its alarms", &failure)],
        }
    }
}

fn alarm_finding(alarm: AlarmType) -> Option<Finding> {
    match alarm {
        AlarmType::Nospace => Some(Finding::refuses_writes(NO_SPACE)),
        AlarmType::Corrupt => {
            Some(Code::CorruptData.error("a member's data is corrupt").with_advice("restore that member"))
        }
        AlarmType::None => None,
    }
}

async fn read_status(client: Client) -> Result<Option<StatusResponse>, Error> {
    unless_denied(client.maintenance_client().status().await)
}

async fn read_top(client: Client) -> Result<GetResponse, Error> {
    client.kv_client().get(TOP, None).await
}

/// Returns the version, or an error if it is too old or cannot be parsed.
fn supported(version: &str) -> Result<String> {
    match version_numbers(version) {
        Some(numbers) if numbers >= MIN_VERSION => Ok(version.to_owned()),
        _ => {
            let detail = format!("the server is etcd {version}; 3.4 or later is needed");
            Err(Failure::not_applied(NodeErrorKind::Unsupported, detail))
        }
    }
}

/// Assesses the size of the cluster. `given` is the number of members in the client's
/// configuration.
fn member_count_finding(members: usize, given: usize) -> Finding {
    let tolerates = members.saturating_sub(1) / 2;
    let s = if members == 1 { "" } else { "s" };
    let what = format!("it has {members} member{s}, of which {tolerates} may fail ({given} configured here)");

    let (code, advice) = if members == 1 {
        (Code::SingleServer, "no lock can be acquired while it is down; run three or five members")
    } else if members.is_multiple_of(2) {
        (Code::EvenCount, "use an odd number: one member fewer tolerates just as many failures")
    } else if given < members {
        (Code::MembersUnlisted, "name all members, so that clients can fail over")
    } else {
        return Code::Members.good(what);
    };
    code.note(what).with_advice(advice)
}

/// Reports the size of the data, with a warning above 80 % of the quota.
fn size_finding(status: &StatusResponse) -> Finding {
    const MIB: u64 = 1 << 20;

    let used = u64::try_from(status.db_size()).unwrap_or(0);
    let reported_quota = u64::try_from(status.db_size_quota()).ok().filter(|&quota| quota > 0);
    let quota = reported_quota.unwrap_or(DEFAULT_QUOTA);
    if used <= quota / 5 * 4 {
        return Code::DataSize.good(format!("its data takes {} MiB", used / MIB));
    }

    let whose = match reported_quota {
        Some(_) => "its quota",
        None => "etcd's default quota; it does not report its own",
    };
    Code::QuotaNearlyFull
        .warning(format!("its data takes {} MiB of {} MiB ({whose})", used / MIB, quota / MIB))
        .with_advice("compact and defragment it, and set auto-compaction-retention")
}

fn unreadable(what: &str, failure: &Failure) -> Finding {
    Finding::unreadable(what, &failure.fault.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Severity;

    #[test]
    fn versions_from_3_4_on_can_be_a_node() {
        for version in ["3.4.23", "3.5.0", "3.6.1", "4.0.0-rc.1"] {
            assert_eq!(supported(version).unwrap(), version);
        }
        for version in ["3.3.27", "2.3.8", "", "x"] {
            assert_eq!(supported(version).unwrap_err().fault.kind, NodeErrorKind::Unsupported);
        }
    }

    #[test]
    fn a_member_alone_or_an_even_number_is_noted() {
        let severity = |members, given| member_count_finding(members, given).severity();
        assert_eq!(severity(3, 3), Severity::Good);
        assert_eq!([severity(1, 1), severity(4, 4), severity(3, 1)], [Severity::Note; 3]);
    }
}
