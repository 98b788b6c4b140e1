//! The name, type, unit and description of every metric.

use super::facade::{Metric, metric};

macro_rules! metrics {
    ($($id:ident = $kind:ident $unit:ident $name:literal $help:literal;)+) => {
        $(pub(super) const $id: Metric = metric!($name, $kind, $unit, $help);)+

        /// Describes all metrics to the recorder.
        pub(crate) fn describe() {
            [$($id),+].iter().for_each(Metric::describe);
        }
    };
}

metrics! {
    ACQUIRE = Histogram Seconds "redlock_acquire_seconds"
        "Acquisition latency, by outcome";
    ACQUIRE_WAIT = Histogram Seconds "redlock_acquire_wait_seconds"
        "Time that an acquisition waited before its last round began";
    ACQUIRE_ROUNDS = Histogram Count "redlock_acquire_rounds"
        "Rounds of requests to the nodes per acquisition";
    LOCK_ACQUIRE = Histogram Seconds "redlock_lock_acquire_seconds"
        "Latency of successful acquisitions, excluding campaigns";
    LOCK_WAIT = Histogram Seconds "redlock_lock_wait_seconds"
        "Time that an acquisition waited before its last round began, excluding campaigns";
    WAITERS = Gauge Count "redlock_waiters"
        "Acquisitions in progress";
    THROTTLED = Gauge Count "redlock_throttled_waiters"
        "Acquisitions and queries that are waiting because the client is overloaded";
    LOCKS_HELD = Gauge Count "redlock_locks_held"
        "Locks currently held";
    HOLD = Histogram Seconds "redlock_hold_seconds"
        "Time that a lock was held, by how the hold ended";
    HANDOFFS = Counter Count "redlock_handovers_total"
        "Locks handed directly to another waiter in the same process";
    LOSSES = Counter Count "redlock_losses_total"
        "Locks that were lost, by reason";
    RENEWAL = Histogram Seconds "redlock_renewal_seconds"
        "Latency of renewals and explicit extensions, by outcome";
    RELEASES = Counter Count "redlock_releases_total"
        "Explicit releases, by outcome";
    UNSETTLED = Gauge Count "redlock_unsettled_releases"
        "Releases and late replies still being handled in the background";
    VOTES = Counter Count "redlock_votes_total"
        "Replies to acquisitions and extensions, by node and vote";
    SKIPPED = Counter Count "redlock_skipped_requests_total"
        "Requests that were not sent to a node because it could not keep up, by node";
    RAISE_ROUNDS = Counter Count "redlock_raise_rounds_total"
        "Acquisition rounds that needed a second round trip because the nodes' fencing counters differed";
    RESTORES = Counter Count "redlock_restores_total"
        "Locks that a renewal restored on a node that lacked them, by node";
    CONNECTIONS = Gauge Count "redlock_connections"
        "Open connections, by node: 0 or 1 for each Locks";
    NODE_FAULTS = Gauge Count "redlock_node_faults"
        "Whether a node could not vote at its latest check, by node and reason: 0 or 1 for each Locks";
    NODE_UNSAFE = Gauge Count "redlock_node_unsafe"
        "Whether a voting node had a setting that can lose locks at its latest check, by node: 0 or 1 for each Locks";
    NODE_WARNINGS = Gauge Count "redlock_node_warnings"
        "Whether a node needs attention to prevent an outage, by node and reason: 0 or 1 for each Locks";
    QUARANTINES = Counter Count "redlock_quarantines_total"
        "Quarantines of a new, restarted or flushed node, by node";
    ADMISSIONS = Counter Count "redlock_admissions_total"
        "Quarantines that ended, by node";
    CLOCK_JUMPS = Counter Count "redlock_clock_jumps_total"
        "Jumps of a node's clock, by node";
    OWN_CLOCK_JUMPS = Counter Count "redlock_own_clock_jumps_total"
        "Jumps of this machine's clock relative to a quorum of nodes";
    ELECTION_LEADING = Gauge Count "redlock_election_leading"
        "Whether this process is the leader, by election";
    ELECTION_EPOCH = Gauge Count "redlock_election_epoch"
        "The epoch of this process's latest term as leader, by election";
    ELECTION_WINS = Counter Count "redlock_election_wins_total"
        "Elections that this process won, by election";
    ELECTION_ENDS = Counter Count "redlock_election_ends_total"
        "Terms of this process that ended, by election and by how they ended";
    ELECTION_FAILURES = Counter Count "redlock_election_failures_total"
        "Campaigns that failed, by election and reason";
    ELECTION_OVERRUNS = Counter Count "redlock_election_overruns_total"
        "Terms in which the leader's work outlasted its validity, by election";
    ELECTION_WORK_ERRORS = Counter Count "redlock_election_work_errors_total"
        "Terms in which the leader's work returned an error, by election";
    ELECTION_STALLS = Counter Count "redlock_election_stalls_total"
        "Terms in which the leader's work missed a heartbeat or failed its check, by election";
}
