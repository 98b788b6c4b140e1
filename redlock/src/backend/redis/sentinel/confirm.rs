//! Holds each grant back until the [rule for
//! failovers](crate::protocol::safety::failover::ReplicaSet) accepts or rejects it.
//!
//! A *check* asks the master for its replicas with `INFO`, on the same connection as the votes.
//! Concurrent grants share a check, and a renewal's first check is pipelined right after it. Checks
//! repeat while a grant is waiting for evidence, and a waiting grant does not delay the others.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::listing::{MasterInfo, read_info};
use super::succession::NeededProof;
use super::suspects::evidence_timeout;
use super::warnings::{Risk, report_protection, warn};
use super::{MAX_POLL_PAUSE, SentinelState, isolation, succession};
use crate::backend::connection::task::{sleep, within};
use crate::backend::fault::Fault;
use crate::backend::redis::session::state::Session;
use crate::backend::redis::transport::connection::Connection;
use crate::backend::settings::endpoint::Endpoint;
use crate::env::lock;
use crate::id::{Instant, Ttl, nanos};
use crate::node::{Cause, Effect, ExtendRequest, Grant, NodeErrorKind, Reply, ReplyNotice, ReplyTo};
use crate::protocol::safety::failover::{Decision, Listing, Objection, PendingGrant, Position};

/// The shortest timeout of a check.
const MIN_TIMEOUT: Duration = Duration::from_millis(250);
/// While grants are waiting, the pause between checks equals the time that the oldest one has
/// waited, within these bounds.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// The kind of write that a check follows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Grant,
    Renewal,
    /// A release, or a period record.
    Release,
}

/// The details of a vote that are needed to confirm it.
pub(super) struct Vote {
    ttl: Duration,
    leeway: Duration,
    is_max_ttl_stated: bool,
    write: Write,
    notice: Option<ReplyNotice>,
}

impl Vote {
    pub(super) fn of_grant(ttl: Ttl, leeway: Duration, is_max_ttl_stated: bool) -> Self {
        Self { ttl: ttl.get(), leeway, is_max_ttl_stated, write: Write::Grant, notice: None }
    }

    pub(super) fn of_renewal(request: &ExtendRequest) -> Self {
        let notice = request.notice.clone();
        Self {
            ttl: request.ttl.get(),
            leeway: request.leeway,
            is_max_ttl_stated: request.is_max_ttl_stated,
            write: Write::Renewal,
            notice,
        }
    }
}

/// Schedules the checks, and holds the grants that are waiting for their first one.
#[derive(Default)]
pub(super) struct Checks {
    queue: Mutex<CheckQueue>,
    due: Notify,
}

/// The state of the checks, which run one at a time and are numbered from 1.
#[derive(Default)]
struct CheckQueue {
    started: u64,
    finished: u64,
    /// The timeout of the next check, if one is due.
    next_timeout: Option<Duration>,
    /// The held grants, each with the number of a check that is sent after its request.
    grants: Vec<(u64, HeldGrant)>,
}

struct HeldGrant {
    connection: Arc<Connection>,
    ttl: Duration,
    write: Write,
    /// The request's timeout. For a repeated renewal, it is longer than the node timeout.
    timeout: Duration,
    /// `None` if the write needs no proof that the master has no successor.
    proof: Option<NeededProof>,
    /// Gets the time to take off the validity.
    callback: Box<dyn FnOnce(Result<Duration, Fault>) + Send>,
}

/// A grant after its first check.
struct CheckedGrant {
    grant: HeldGrant,
    /// The master's replication offset at that check. It covers the grant's write.
    position: Position,
    /// Whether the master was [isolated](MasterInfo::is_isolated) at that check.
    is_isolated: bool,
}

/// The state of the master at one check.
struct CheckedMaster {
    connection: Arc<Connection>,
    position: Position,
    is_isolated: bool,
}

/// Sends a vote with `send`. A grant is checked before it reaches `callback`.
pub(super) fn send(
    state: &Arc<SentinelState>,
    session: &Session,
    vote: Vote,
    give_up_at: Option<Instant>,
    callback: ReplyTo<Reply>,
    send: impl FnOnce(ReplyTo<Reply>),
) {
    let Vote { ttl, leeway, is_max_ttl_stated, write, notice } = vote;
    let state_for_reply = Arc::clone(state);
    let connection = Arc::clone(&session.connection);
    let timeout = give_up_at.unwrap_or_default().saturating_since(state.node.env.now());
    let proof =
        NeededProof::of(state, session, ttl, leeway, is_max_ttl_stated, proof_timeout(state, timeout));
    let pipelined_check = Arc::new(OnceLock::new());
    let known_check = Arc::clone(&pipelined_check);

    send(Box::new(move |reply| {
        if !reply.as_ref().is_ok_and(|reply| needs_check(&state_for_reply, write, reply)) {
            return callback(reply);
        }
        if let Some(notice) = notice {
            notice.send(None);
        }

        // Request a missing proof now, so that it arrives together with the check.
        let is_granted = matches!(reply, Ok(Reply::Granted(_)));
        let mut proof = if is_granted { proof } else { None };
        if let Some(needed) = &mut proof
            && succession::prove(&state_for_reply, needed) == Some(Duration::ZERO)
        {
            proof = None;
        }

        let address = Arc::clone(&state_for_reply.node.address);
        let callback = Box::new(move |result: Result<Duration, Fault>| match result {
            Ok(deduction) => callback(reply.map(|reply| deduct(reply, deduction))),
            Err(failure) => callback(Err(failure.with_effect(Effect::Unknown).to_error(&address))),
        });
        let grant = HeldGrant { connection, ttl, write, timeout, proof, callback };
        state_for_reply.failover.checks.push(grant, known_check.get().copied());
    }));

    // A renewal almost always succeeds, so request its check now instead of waiting for the reply.
    if write == Write::Renewal {
        pipelined_check.get_or_init(|| state.failover.checks.request(timeout));
    }
}

/// The time that a request with this timeout has for its proof. A timeout of zero stands for none.
fn proof_timeout(state: &SentinelState, timeout: Duration) -> Duration {
    if timeout.is_zero() { state.node.config.server.access.reply_timeout(MIN_TIMEOUT) } else { timeout }
}

fn deduct(reply: Reply, deduction: Duration) -> Reply {
    match reply {
        Reply::Granted(grant) => Reply::Granted(Grant { deduction: nanos(deduction), ..grant }),
        Reply::Refused(_) => reply,
    }
}

fn needs_check(state: &SentinelState, write: Write, reply: &Reply) -> bool {
    match reply {
        Reply::Granted(_) => true,
        // An isolated master may still store other callers' rejected grants and queue entries.
        // Those would make the outage look like a busy lock.
        Reply::Refused(_) => write == Write::Grant && state.failover.master().was_isolated,
    }
}

impl Checks {
    /// Requests a check that starts after this call, and returns its number.
    pub(super) fn request(&self, timeout: Duration) -> u64 {
        let check = lock(&self.queue).request(timeout);
        self.due.notify_one();
        check
    }

    fn push(&self, grant: HeldGrant, pipelined_check: Option<u64>) {
        let mut queue = lock(&self.queue);
        let check = match pipelined_check {
            Some(check) if check > queue.finished => check,
            _ => queue.request(grant.timeout),
        };
        queue.grants.push((check, grant));
        drop(queue);

        self.due.notify_one();
    }

    /// Starts the next check if one is due, and returns its timeout.
    fn start(&self) -> Option<Duration> {
        let mut queue = lock(&self.queue);
        let timeout = queue.next_timeout.take()?;
        queue.started += 1;
        Some(timeout)
    }

    /// Marks the running check as finished, and returns the grants that it covers.
    fn finish(&self) -> Vec<HeldGrant> {
        let mut queue = lock(&self.queue);
        let finished = queue.started;
        queue.finished = finished;
        queue.grants.extract_if(.., |(check, _)| *check <= finished).map(|(_, grant)| grant).collect()
    }
}

impl CheckQueue {
    fn request(&mut self, timeout: Duration) -> u64 {
        self.next_timeout = self.next_timeout.max(Some(timeout));
        self.started + 1
    }
}

/// Confirms the master's writes so far as if they were a renewal with this TTL and leeway.
pub(super) async fn confirm_as_renewal(
    state: &SentinelState,
    session: &Session,
    ttl: Ttl,
    leeway: Duration,
) -> Result<(), Fault> {
    let proof =
        NeededProof::of(state, session, ttl.get(), leeway, false, proof_timeout(state, Duration::ZERO));
    confirm(state, session, Write::Renewal, ttl.get(), proof).await
}

/// Confirms the releases and period records sent so far. Fails if a promoted replica may have
/// missed them.
pub(super) async fn confirm_writes(state: &SentinelState, session: &Session) -> Result<(), Fault> {
    // The time to wait for a stopped replica is a fraction of the TTL, so a TTL of zero skips that
    // wait.
    confirm(state, session, Write::Release, Duration::ZERO, None).await
}

async fn confirm(
    state: &SentinelState,
    session: &Session,
    write: Write,
    ttl: Duration,
    proof: Option<NeededProof>,
) -> Result<(), Fault> {
    let (sender, receiver) = oneshot::channel();
    let grant = HeldGrant {
        connection: Arc::clone(&session.connection),
        ttl,
        write,
        timeout: Duration::ZERO,
        proof,
        callback: Box::new(|result| drop(sender.send(result.map(drop)))),
    };

    state.failover.checks.push(grant, None);
    receiver.await.unwrap_or_else(|_| Err(ended()))
}

/// Checks the grants, and runs their callbacks.
pub(super) async fn confirm_grants(state: &SentinelState) -> ! {
    let mut waiting: Vec<CheckedGrant> = Vec::new();
    loop {
        let waiting_since = waiting.first().map(|checked| checked.position.reached_at);
        let requested_timeout = next_check(state, waiting_since).await;
        let timeout =
            waiting.iter().map(|checked| checked.grant.timeout).fold(requested_timeout, Duration::max);

        let checked = Box::pin(check(state, timeout)).await;
        let new_grants = state.failover.checks.finish();

        let CheckedMaster { connection, position, is_isolated } = match checked {
            Ok(checked) => checked,
            Err(failure) => {
                for grant in waiting.drain(..).map(|checked| checked.grant).chain(new_grants) {
                    (grant.callback)(Err(failure.clone()));
                }
                continue;
            }
        };

        let has_renewal = new_grants.iter().any(|grant| grant.write == Write::Renewal);
        if has_renewal && state.failover.master().replicas.await_acks(position) {
            state.failover.acks_due.notify_one();
        }
        waiting.extend(new_grants.into_iter().map(|grant| CheckedGrant { grant, position, is_isolated }));

        for mut checked in std::mem::take(&mut waiting) {
            match conclude(state, &connection, &mut checked) {
                Some(result) => (checked.grant.callback)(result),
                None => waiting.push(checked),
            }
        }
    }
}

/// Requests a check whenever none has started for a while. The polls usually do that, but they
/// stall on a sentinel that hangs, and unwatched replicas do not confirm the master.
pub(super) async fn fill_gaps(state: &SentinelState) -> ! {
    let checks = &state.failover.checks;
    loop {
        let started = lock(&checks.queue).started;
        sleep(&*state.node.env, MAX_POLL_PAUSE).await;

        let has_gap = lock(&checks.queue).started == started;
        if has_gap {
            checks.request(Duration::ZERO);
        }
    }
}

/// Waits until a check is due, starts it, and returns its timeout.
async fn next_check(state: &SentinelState, waiting_since: Option<Instant>) -> Duration {
    let checks = &state.failover.checks;
    loop {
        if let Some(requested) = checks.start() {
            return requested.max(state.node.config.server.access.reply_timeout(MIN_TIMEOUT));
        }

        let Some(since) = waiting_since else {
            checks.due.notified().await;
            continue;
        };

        let pause = state.node.env.now().saturating_since(since).clamp(MIN_PAUSE, MAX_PAUSE);
        if within(&*state.node.env, pause, checks.due.notified()).await.is_none() {
            checks.request(Duration::ZERO);
        }
    }
}

/// Runs one check, and records the master's replicas.
async fn check(state: &SentinelState, timeout: Duration) -> Result<CheckedMaster, Fault> {
    let session = state.node.session().ok_or_else(ended)?;
    let connection = &session.connection;

    // Flush the collected renewals first, because `INFO` would otherwise overtake them.
    connection.send_collected();
    let requested_at = state.node.env.now();
    let Some(info) =
        within(&*state.node.env, timeout, read_info(connection, vec!["replication".into()])).await
    else {
        return Err(Fault::not_applied(
            NodeErrorKind::Timeout,
            format!("no reply to INFO within {timeout:.1?}"),
        ));
    };
    let MasterInfo { replication_id, predecessor_id, offset, replicas, is_isolated } =
        MasterInfo::parse(&info?)?;

    // Discard the reply if the connection has ended. The shared state may already describe the
    // replicas of a different master.
    if connection.end().is_some() {
        return Err(ended());
    }

    // Resolve the warnings about detached replicas that the master lists again. Renewals will
    // report any problem that remains.
    let is_listed = |replica: &Endpoint| replicas.iter().any(|listed| listed.address == *replica);
    state.failover.warnings.resolve(|cause| cause.detached_replica().is_some_and(is_listed));

    let listing = Listing { requested_at, replicas };
    let now = state.node.env.now();
    succession::record_listing(state, &session, &listing, offset, now);

    let mut master = state.failover.master();
    master.replication_id = replication_id;
    master.predecessor_id = predecessor_id;
    master.was_isolated = is_isolated;
    let has_new_suspect = master.replicas.update(listing, now);
    drop(master);

    if has_new_suspect {
        state.failover.inquiry_due.notify_one();
        state.failover.suspected.notify_one();
    }

    let position = Position { offset, reached_at: now };
    Ok(CheckedMaster { connection: Arc::clone(connection), position, is_isolated })
}

/// Returns the result of a grant after a check on `connection`, or `None` if the grant must wait. A
/// success has the time to take off the validity.
fn conclude(
    state: &SentinelState,
    connection: &Arc<Connection>,
    checked: &mut CheckedGrant,
) -> Option<Result<Duration, Fault>> {
    if !Arc::ptr_eq(connection, &checked.grant.connection) {
        return Some(Err(ended()));
    }

    let master = state.failover.master();
    // Skip the acknowledgements if `WAIT` is refused. Otherwise each renewal would have to wait for
    // the next periodic one.
    let awaits_acks = checked.grant.write == Write::Renewal && !master.refuses_wait;
    let grant = PendingGrant {
        ttl: checked.grant.ttl,
        node_timeout: replica_timeout(state, checked.grant.write),
        position: awaits_acks.then_some(checked.position),
    };
    let decision = master.replicas.decide(&grant, &state.node.protections, state.node.env.now());
    drop(master);

    if checked.grant.write == Write::Release && is_stuck_on_silence(state, checked, &decision) {
        return Some(Err(silent_replica()));
    }

    // An objection or an isolated master explains more than a missing proof does.
    let may_count = !matches!(decision, Decision::Refuse(_)) && !checked.is_isolated;
    let deduction = match &mut checked.grant.proof {
        Some(proof) if may_count => match succession::prove(state, proof) {
            Some(deduction) => deduction,
            None => {
                return proof.is_overdue(state.node.env.now()).then(|| Err(succession::refusal(state)));
            }
        },
        _ => Duration::ZERO,
    };

    match decision {
        Decision::Wait => None,
        Decision::Refuse(objection) => Some(Err(refusal(&objection))),
        // Do not warn about gaps for a release, because a lost release cannot give a lock two
        // holders.
        Decision::Count(_) if checked.grant.write == Write::Release => Some(Ok(deduction)),
        Decision::Count(gaps) => {
            if awaits_acks && gaps.is_empty() {
                report_protection(state);
            }
            for gap in gaps {
                warn(state, Risk::Replica(gap));
            }

            // The master should have refused this write, because it may have been replaced.
            if checked.is_isolated {
                return Some(Err(isolation::refusal()));
            }
            Some(Ok(deduction))
        }
    }
}

/// How long to wait for a reply from a replica that has left its master.
fn replica_timeout(state: &SentinelState, write: Write) -> Duration {
    let node_timeout = state.node.config.server.access.reply_timeout(Duration::ZERO);
    if write != Write::Release {
        return node_timeout;
    }

    // Use a shorter timeout for a release. If the sentinels rule out a failover, the release must
    // be confirmed before it counts as stuck, and before its caller gives up. `node_timeout` is
    // sized for the longest TTL, so a caller with a short TTL uses up all its attempts within that
    // time.
    node_timeout.min(evidence_timeout(state)) / 2
}

/// Whether the servers have stayed silent for too long, neither confirming nor ruling out a
/// failover.
fn is_stuck_on_silence(state: &SentinelState, checked: &CheckedGrant, decision: &Decision<Endpoint>) -> bool {
    match decision {
        Decision::Wait => {
            state.node.env.now().saturating_since(checked.position.reached_at) >= evidence_timeout(state)
        }
        Decision::Refuse(objection) => matches!(objection, Objection::Silent(_)),
        Decision::Count(_) => false,
    }
}

fn silent_replica() -> Fault {
    let detail = "a failover may be under way: a replica has left its master, and is not replying; at least one \
         sentinel is not replying either";
    Fault::not_applied(NodeErrorKind::NotReady, detail).with_cause(Cause::SilentReplica)
}

fn refusal(objection: &Objection<Endpoint>) -> Fault {
    let detail = match objection {
        Objection::Promoted(replica) => format!("a failover is under way: {replica} was promoted"),
        Objection::Reported(replica) => {
            format!(
                "a failover is under way: {replica} has left its master, and a sentinel reports a promotion"
            )
        }
        Objection::Silent(replica) => {
            format!("a failover may be under way: {replica} has left its master, and does not reply")
        }
    };
    Fault::not_applied(NodeErrorKind::NotReady, detail)
}

fn ended() -> Fault {
    Fault::not_applied(NodeErrorKind::Disconnected, "the connection ended before the grant was confirmed")
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::backend::redis::tests::server::*;

    fn held_grant(session: &Session) -> HeldGrant {
        let connection = Arc::clone(&session.connection);
        HeldGrant {
            connection,
            ttl: MAX_TTL,
            write: Write::Grant,
            timeout: SECOND,
            proof: None,
            callback: Box::new(drop),
        }
    }

    #[tokio::test]
    async fn grant_is_decided_by_a_check_that_starts_after_it() {
        let server = FakeRedis::start().await;
        let session = connect(server.config()).await.session().unwrap();
        let checks = Checks::default();
        checks.request(SECOND);
        checks.start().unwrap();

        checks.push(held_grant(&session), None);
        assert!(checks.finish().is_empty());

        checks.start().unwrap();
        assert_eq!(checks.finish().len(), 1);
    }

    #[tokio::test]
    async fn listing_counts_only_for_its_own_connection() {
        let server = FakeRedis::start().await;
        let earlier = connect(server.config()).await.session().unwrap();
        let node = connect(server.config()).await;
        let state = sentinel_state(&node);
        let CheckedMaster { connection, position, is_isolated } = check(&state, TEST_TIMEOUT).await.unwrap();

        let mut checked = CheckedGrant { grant: held_grant(&earlier), position, is_isolated };
        assert_eq!(conclude(&state, &connection, &mut checked), Some(Err(ended())));
    }

    #[tokio::test]
    async fn listing_that_is_read_after_its_connection_has_ended_is_dropped() {
        let server = FakeRedis::start().await;
        let node = connect(server.config()).await;
        let state = sentinel_state(&node);
        let session = node.session().unwrap();
        let mut unread = Box::pin(check(&state, TEST_TIMEOUT));
        assert!(unread.as_mut().now_or_never().is_none());
        eventually(|| !session.connection.has_pending()).await;

        session.connection.close(ended());
        assert!(unread.await.is_err());
    }

    #[tokio::test]
    async fn listing_overtakes_no_renewal_that_waits_for_its_batch() {
        let server = FakeRedis::start().await;
        let node = connect(server.config()).await;
        let state = sentinel_state(&node);
        let (_, _, listing) =
            futures::future::join3(extend(&node), extend(&node), check(&state, TEST_TIMEOUT)).await;
        listing.unwrap();

        let commands = &server.state().commands;
        let last_renewal = commands.iter().rposition(|words| words.contains(&"job".to_owned()));
        assert!(last_renewal < commands.iter().rposition(|words| words[0] == "INFO"));
    }
}
