//! The limits of the model. Every state within a bound is visited.

use std::time::Duration;

use redlock::{DriftFactor, Instant, Ttl};

use super::state::Time;

/// The length of a tick for the library's code.
const TICK: Duration = Duration::from_millis(20);

pub(super) fn instant(time: Time) -> Instant {
    Instant::default().saturating_add(TICK * time.into())
}

/// The first tick that is not before `at`.
pub(super) fn tick(at: Instant) -> Time {
    (0..Time::MAX).find(|&time| instant(time) >= at).expect("the horizon is near")
}

/// The limits of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bound {
    pub name: &'static str,
    pub about: &'static str,
    /// Small enough for every run of the tests, built without optimization.
    pub small: bool,
    pub clients: u8,
    /// The acquire rounds that each client may begin.
    pub rounds: u8,
    pub extensions: u8,
    /// Whether extensions of a shorter TTL are among them.
    pub short: bool,
    /// How many tokens a grant takes; 0: no fencing.
    pub span: u8,
    /// The number of flushes allowed.
    pub flushes: u8,
    /// The number of clients that are readers.
    pub readers: u8,
    /// The number of tombstones that an operator may write.
    pub revocations: u8,
    /// Whether delivery and handoff take several steps, and a shutdown may come between them.
    pub lifecycle: bool,
    /// The last moment.
    pub horizon: Time,
    /// The lifetime of a key in model time: the TTL minus the drift, because node clocks run as
    /// fast as allowed.
    pub ttl: Time,
    /// How long after it was sent an acquire may still be carried out.
    pub node_timeout: Time,
}

impl Bound {
    pub fn named(name: &str) -> Option<Self> {
        BOUNDS.iter().find(|bound| bound.name == name).copied()
    }

    /// How long a node keeps a key.
    pub(super) fn life(&self, short: bool) -> Time {
        if short { 1 } else { self.ttl }
    }

    /// The TTL, drift and node timeout for the library. The drift allowance is one tick.
    pub(super) fn timing(&self) -> (Ttl, DriftFactor, Duration) {
        let ttl = TICK * u32::from(self.ttl + 1);
        let fixed = DriftFactor::new(0.0).expect("in range").allowance(Ttl::new(ttl).expect("in range"));
        let drift = DriftFactor::new((TICK - fixed).div_duration_f64(ttl)).expect("in range");
        (Ttl::new(ttl).expect("in range"), drift, TICK * self.node_timeout.into())
    }

    /// The length of a quarantine in model time: `maxExpiration` plus its drift, measured by a fast
    /// clock.
    pub(super) fn quarantine(&self) -> Time {
        self.ttl
    }
}

const BASE: Bound = Bound {
    name: "",
    about: "",
    small: true,
    clients: 2,
    rounds: 1,
    extensions: 0,
    short: false,
    span: 0,
    flushes: 0,
    readers: 0,
    revocations: 0,
    lifecycle: false,
    horizon: 2,
    ttl: 2,
    node_timeout: 1,
};

const LARGE: Bound = Bound { small: false, ..BASE };

/// A TTL of one tick, for bounds that include a quarantine.
const BRIEF: Bound = Bound { ttl: 1, horizon: 1, node_timeout: 0, ..BASE };

pub const BOUNDS: &[Bound] = &[
    Bound {
        name: "contention",
        about: "three clients at one moment, with tokens",
        clients: 3,
        span: 1,
        horizon: 0,
        ..BASE
    },
    Bound { name: "expiry", about: "two clients and the end of validity, with tokens", span: 1, ..BASE },
    Bound {
        name: "handoff",
        about: "two clients at one moment, with spans of tokens",
        span: 2,
        horizon: 0,
        ..BASE
    },
    Bound {
        name: "renewal",
        about: "an extension a hold, also to nodes that never voted",
        extensions: 1,
        ..BASE
    },
    Bound { name: "memory", about: "a node forgets at any time", extensions: 1, flushes: 1, ..BRIEF },
    Bound { name: "counters", about: "a node forgets, with tokens", span: 1, flushes: 1, ..BRIEF },
    Bound {
        name: "lifecycle",
        about: "delivery, handoff, cancellation and shutdown of two clients at one moment",
        span: 2,
        lifecycle: true,
        horizon: 0,
        ..BASE
    },
    Bound {
        name: "succession",
        about: "handoff in one process, with time, an extension and a revocation",
        clients: 1,
        span: 2,
        extensions: 1,
        revocations: 1,
        lifecycle: true,
        node_timeout: 0,
        ..BASE
    },
    Bound {
        name: "revocation",
        about: "an operator revokes on one node, with extensions",
        extensions: 1,
        revocations: 1,
        horizon: 0,
        ..BASE
    },
    Bound { name: "readers", about: "a reader and a writer, with time", readers: 1, extensions: 1, ..BRIEF },
    Bound {
        name: "sharing",
        about: "two readers at one moment, who try to hand over",
        readers: 2,
        span: 2,
        horizon: 0,
        ..BASE
    },
    Bound {
        name: "aside",
        about: "a reader sets its lease aside, and a writer of its process waits",
        clients: 1,
        readers: 1,
        span: 2,
        lifecycle: true,
        horizon: 0,
        ..BASE
    },
    Bound {
        name: "sharing-large",
        about: "two readers and a writer at one moment, with tokens",
        clients: 3,
        readers: 2,
        span: 1,
        horizon: 0,
        ..LARGE
    },
    Bound { name: "rounds", about: "two clients, two rounds each", rounds: 2, horizon: 0, ..LARGE },
    Bound {
        name: "shorter",
        about: "extensions of a shorter TTL",
        extensions: 1,
        short: true,
        horizon: 2,
        ..LARGE
    },
    Bound {
        name: "renewed",
        about: "nodes forget with renewals between, with tokens",
        extensions: 1,
        span: 1,
        flushes: 2,
        small: false,
        ..BRIEF
    },
    Bound {
        name: "heirlooms",
        about: "nodes forget with renewals between, with spans of tokens",
        extensions: 1,
        span: 2,
        flushes: 2,
        small: false,
        ..BRIEF
    },
    Bound {
        name: "erosion",
        about: "two nodes forget, at once or one after the other",
        extensions: 1,
        flushes: 2,
        small: false,
        ..BRIEF
    },
    Bound {
        name: "contention-large",
        about: "three clients and time, with tokens",
        clients: 3,
        span: 1,
        ..LARGE
    },
];
