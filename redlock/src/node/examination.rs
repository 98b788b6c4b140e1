//! A node's report of its configuration.

use std::net::IpAddr;
use std::time::Duration;

use super::{ClockReading, FindingKind};

/// A node's report of its configuration. Contains findings about this node alone, and values that are
/// compared with those of other nodes.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Examination {
    /// The findings. Empty if nothing is known.
    pub findings: Vec<FindingKind>,
    /// The machine on which it runs, as named in the configuration. `None` for a node in this process or on
    /// several machines.
    pub host: Option<String>,
    /// The node's own name for what it does when its memory is full.
    pub eviction_policy: Option<String>,
    /// A reading of its clock.
    pub clock: Option<ClockReading>,
    /// The durations of a few round trips, for requests that need no processing time.
    pub round_trips: Vec<Duration>,
}

impl Examination {
    /// An examination with these findings and no readings.
    pub fn new(findings: Vec<FindingKind>) -> Self {
        Self { findings, ..Self::default() }
    }
}

/// Whether a host name or address certainly means this machine. Names are not resolved.
pub(crate) fn is_this_machine(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
