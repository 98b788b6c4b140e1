//! Everything that the library reports to operators: metrics (feature `metrics`), spans and events.
//! `redlock::manual::monitoring` and `telemetry/events.md` list them all.
//!
//! All names, levels, fields and texts are defined here, to keep them uniform. Owner tokens,
//! passwords and URLs must never be reported. The name of a lock may be a field of events and
//! spans, but not a label of a metric, because there can be too many. Names of elections may be
//! labels.

mod acquisition;
mod conflicts;
mod durations;
mod elections;
mod ends;
pub(crate) mod events;
#[cfg(feature = "metrics")]
mod facade;
mod link;
mod lock_log;
pub(crate) mod log;
mod meters;
mod names;
#[cfg(not(feature = "metrics"))]
mod no_facade;
mod node_status;
mod node_warnings;
pub(crate) mod rounds;

#[cfg(not(feature = "metrics"))]
use no_facade as facade;

pub(crate) use acquisition::{AcquisitionSpan, Outcome, Purpose};
pub(crate) use conflicts::{Conflict, ConflictLog, LongMargin};
pub(crate) use durations::rounded;
pub(crate) use elections::{CampaignFailure, ElectionMeters, TermEnd};
pub(crate) use ends::{ReleaseEnd, RenewalEnd, StepEnd};
#[cfg(feature = "_server")]
pub(crate) use link::Link;
pub(crate) use lock_log::{LockEvent, LockLog};
pub(crate) use meters::Meters;
pub(crate) use names::describe as describe_metrics;
pub(crate) use node_status::{NodeFault, NodeStatus};
pub(crate) use node_warnings::NodeWarnings;

/// The targets of spans and events. They do not depend on module names, so filters keep working
/// when modules change.
mod target {
    /// A node as a server: its connection, data and clock.
    pub(super) const NODE: &str = "redlock::node";
    /// A lock: its acquisition, renewal, loss and release.
    pub(super) const LOCK: &str = "redlock::lock";
    /// A round: one request to the nodes, and their replies.
    pub(super) const ROUND: &str = "redlock::round";
    /// An election: its campaigns and leaderships.
    pub(super) const ELECTION: &str = "redlock::election";
    /// Settings that defeat each other. The command prints these events even without a log.
    pub(super) const SETTINGS: &str = "redlock::settings";
    /// A whole `Locks`, and this machine.
    pub(super) const LOCKS: &str = "redlock::locks";
}
