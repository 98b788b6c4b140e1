//! The name, type, unit and description of every metric.
//!
//! Do not reword a released description. node_exporter drops the series of a text file whose
//! description of a metric differs from that in another file, and files of different versions share
//! a folder after an upgrade.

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
        "From the call of an acquisition to its return, by outcome";
    ACQUIRE_WAIT = Histogram Seconds "redlock_acquire_wait_seconds"
        "How long an acquisition waited before its last round began";
    ACQUIRE_ROUNDS = Histogram Count "redlock_acquire_rounds"
        "Rounds to the nodes that an acquisition took";
    LOCK_ACQUIRE = Histogram Seconds "redlock_lock_acquire_seconds"
        "From the call of a successful acquisition to its return, without campaigns";
    LOCK_WAIT = Histogram Seconds "redlock_lock_wait_seconds"
        "How long an acquisition waited before its last round began, without campaigns";
    WAITERS = Gauge Count "redlock_waiters"
        "Acquisitions that are under way now";
    THROTTLED = Gauge Count "redlock_throttled_waiters"
        "Acquisitions and queries that wait now because the client is overloaded";
    LOCKS_HELD = Gauge Count "redlock_locks_held"
        "Locks that are held now";
    HOLD = Histogram Seconds "redlock_hold_seconds"
        "From the acquisition of a lock to its end, by how it ended";
    HANDOFFS = Counter Count "redlock_handovers_total"
        "Locks that were handed to the next waiter of this process";
    LOSSES = Counter Count "redlock_losses_total"
        "Locks that were lost, by reason";
    STEPS = Counter Count "redlock_steps_total"
        "Steps of the work under a lock, by how they ended";
    RENEWAL = Histogram Seconds "redlock_renewal_seconds"
        "How long rounds of renewal and explicit extension took, by outcome";
    RELEASES = Counter Count "redlock_releases_total"
        "Explicit releases, by outcome";
    UNSETTLED = Gauge Count "redlock_unsettled_releases"
        "Releases and late replies that are pending in the background";
    VOTES = Counter Count "redlock_votes_total"
        "What nodes answered to requests for their vote, by node and vote";
    SKIPPED = Counter Count "redlock_skipped_requests_total"
        "Requests that were not sent to a node because it could not keep up, by node";
    RAISE_ROUNDS = Counter Count "redlock_raise_rounds_total"
        "Rounds of acquisition that had to raise nodes whose fencing counters were behind";
    RESTORES = Counter Count "redlock_restores_total"
        "Locks given back to a node that had lost them or never had them, by node";
    CONNECTIONS = Gauge Count "redlock_connections"
        "Connections to a node that are up now, by node: 0 or 1 for each Locks";
    NODE_FAULTS = Gauge Count "redlock_node_faults"
        "Whether a node could not vote at its latest check, by node and reason: 0 or 1 for each Locks";
    NODE_UNSAFE = Gauge Count "redlock_node_unsafe"
        "Whether a voting node had a setting that can lose locks at its latest check, by node: 0 or 1 for each Locks";
    NODE_WARNINGS = Gauge Count "redlock_node_warnings"
        "Whether a node is heading for an outage unless somebody acts, by node and reason: 0 or 1 for each Locks";
    QUARANTINES = Counter Count "redlock_quarantines_total"
        "Quarantines of a new, restarted or flushed node, by node";
    ADMISSIONS = Counter Count "redlock_admissions_total"
        "Ends of quarantines, by node";
    CLOCK_JUMPS = Counter Count "redlock_clock_jumps_total"
        "Jumps of a node's clock, by node";
    OWN_CLOCK_JUMPS = Counter Count "redlock_own_clock_jumps_total"
        "Jumps of this machine's clock against those of a quorum of nodes";
    ELECTION_LEADING = Gauge Count "redlock_election_leading"
        "Whether this process leads now, by election";
    ELECTION_EPOCH = Gauge Count "redlock_election_epoch"
        "The epoch of the latest leadership of this process, by election";
    ELECTION_WINS = Counter Count "redlock_election_wins_total"
        "Leaderships of this process, by election";
    ELECTION_ENDS = Counter Count "redlock_election_ends_total"
        "Ends of leaderships of this process, by election and by how they ended";
    ELECTION_FAILURES = Counter Count "redlock_election_failures_total"
        "Campaigns that failed, by election and reason";
    ELECTION_OVERRUNS = Counter Count "redlock_election_overruns_total"
        "Leaderships whose work had not ended when their validity had, by election";
    ELECTION_WORK_ERRORS = Counter Count "redlock_election_work_errors_total"
        "Leaderships whose work has returned an error, by election";
    ELECTION_STALLS = Counter Count "redlock_election_stalls_total"
        "Leaderships whose work has missed a heartbeat or failed its check, by election";
}
