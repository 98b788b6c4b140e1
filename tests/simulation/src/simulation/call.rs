//! Calls of the public API: the caller's request, and the result that it got.

use std::fmt;
use std::time::Duration;

use redlock::node::{LockMode, OwnerId};
use redlock::{Candidate, FencingToken, Instant, LockName, ShutdownReport};

/// One call. Calls are numbered in the order in which they began.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) process: usize,
    pub(crate) client: usize,
    pub(crate) action: Action,
    pub(crate) began: Instant,
    pub(crate) ended: Option<Instant>,
    /// The end of the period in which the caller did not poll the call.
    pub(crate) stalled_until: Option<Instant>,
    /// The time of a shutdown, or of the retirement of a candidate with work tokens, by the
    /// client's clock.
    pub(crate) step_down_at: Option<Instant>,
    /// The caller cancels the call when it is woken next, even if the lock is offered to it.
    pub(crate) cancels_on_wake: bool,
    /// Whether the caller has dropped the future.
    pub(crate) is_dropped: bool,
    /// Whether its candidate has retired, or was ineligible at some time.
    pub(crate) has_withdrawn: bool,
    /// Whether it is a revocation by `force_revoke`.
    pub(crate) is_forced: bool,
    /// The number of locks that the caller has got from this call.
    pub(crate) holds: usize,
}

impl Call {
    pub(crate) fn request(&self) -> Option<&Request> {
        match &self.action {
            Action::Acquire(request) => Some(request),
            _ => None,
        }
    }

    pub(crate) fn is_shutdown(&self) -> bool {
        matches!(self.action, Action::Shutdown(_))
    }

    pub(crate) fn priority(&self) -> u64 {
        self.request().map_or(0, |request| request.priority)
    }

    /// Whether the call was in progress at `time` or later.
    pub(crate) fn lasted_until(&self, time: Instant) -> bool {
        self.ended.is_none_or(|ended| ended >= time)
    }

    /// Whether the call may take this key exclusively.
    pub(crate) fn writes(&self, key: &LockName) -> bool {
        let writes = |target: &Target| !target.is_shared() && target.keys.contains(key);
        self.request().is_some_and(|request| request.targets.iter().any(writes))
    }

    /// Whether the call may take this key.
    pub(crate) fn wants(&self, key: &LockName) -> bool {
        self.request().is_some_and(|request| request.targets.iter().any(|target| target.keys.contains(key)))
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    Acquire(Request),
    Look(LockName),
    /// `period`, or `periods` in search of this name.
    Period(LockName),
    /// `give_back_period` of this hold.
    GiveBack(usize),
    /// `mark_succeeded` of this hold.
    MarkSucceeded(usize),
    List,
    Leader(LockName),
    /// The next item of an observer, with the latest epoch that it has reported.
    Observe(LockName, Option<FencingToken>),
    Readiness,
    View,
    Revoke(LockName),
    Build,
    Init,
    /// Contains the timeout.
    Shutdown(Duration),
}

/// The arguments of an acquiring call. Invariants judge by these, never by what a guard says of
/// itself.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) targets: Vec<Target>,
    pub(crate) ttl: Duration,
    pub(crate) wait: Duration,
    pub(crate) retries: Option<u32>,
    pub(crate) renew_limit: Option<Duration>,
    pub(crate) at_least: Duration,
    pub(crate) once_per: Option<Duration>,
    pub(crate) retries_failed: bool,
    pub(crate) takeover_delay: Duration,
    pub(crate) priority: u64,
    pub(crate) grace: Option<Duration>,
    /// `None` unless the call sets one.
    pub(crate) stop_margin: Option<Duration>,
    /// The hold whose work makes the call.
    pub(crate) outer: Option<usize>,
}

impl Request {
    /// A plain `acquire`.
    pub(crate) fn new(target: Target, ttl: Duration, wait: Duration) -> Self {
        Self {
            method: Method::Acquire,
            targets: vec![target],
            ttl,
            wait,
            retries: None,
            renew_limit: None,
            at_least: Duration::ZERO,
            once_per: None,
            retries_failed: false,
            takeover_delay: Duration::ZERO,
            priority: 0,
            grace: None,
            stop_margin: None,
            outer: None,
        }
    }

    /// The stop margin that applies.
    pub(crate) fn margin(&self) -> Duration {
        self.stop_margin.unwrap_or(self.ttl / 4)
    }

    pub(crate) fn uses_period(&self) -> bool {
        self.once_per.is_some() || self.method == Method::Reset
    }

    /// The target of a call that needs one lease, and returns it to the caller if it gets it.
    pub(crate) fn single(&self) -> Option<&Target> {
        match (&self.targets[..], self.method) {
            _ if self.uses_period() => None,
            ([Target { kind: Kind::Election, .. }], Method::Run) => None,
            ([target], _) if target.kind != Kind::Grouped => Some(target),
            _ => None,
        }
    }

    /// The target in whose queue the call waits from its first poll to its end.
    pub(crate) fn queue(&self) -> Option<&Target> {
        let waits = self.method != Method::Try && self.retries.is_none();
        self.single().filter(|target| waits && target.kind != Kind::Election)
    }
}

/// For an election, the first three are `campaign`, `try_campaign` and `run`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Acquire,
    Try,
    Run,
    AcquireAll,
    AcquireEach,
    /// `reset_period`.
    Reset,
    /// One turn of `Lock::keep_running`.
    KeepRunning,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) name: LockName,
    pub(crate) kind: Kind,
    pub(crate) mode: LockMode,
    /// The keys on the nodes, by slot. Any one of them satisfies the request.
    pub(crate) keys: Vec<LockName>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Lock,
    Semaphore(u32),
    Election,
    /// A lock of `LockGroups` during a change, which may need a lease in each of two groups.
    Grouped,
}

impl Target {
    pub(crate) fn new(name: &LockName, kind: Kind) -> Self {
        let keys = match kind {
            Kind::Semaphore(permits) => {
                (0..permits).map(|slot| name.with_slot(slot).expect("a short name")).collect()
            }
            Kind::Lock | Kind::Election | Kind::Grouped => vec![name.clone()],
        };
        Self { name: name.clone(), kind, mode: LockMode::Exclusive, keys }
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.mode == LockMode::Shared
    }
}

#[derive(Debug)]
pub(crate) enum CallResult {
    Ok,
    /// The lock was reported to be taken.
    Busy,
    /// A period of this name is running.
    NotDue(LockName),
    /// A query has found no running period.
    Due(LockName),
    /// Too few nodes were usable; contains the message.
    Unavailable(String),
    /// The client had no room for a round in time.
    Overloaded,
    /// The settings were rejected; contains the message.
    Rejected(String),
    /// The call was refused because the process shuts down.
    Closed,
    Cancelled,
    /// The result of a query or of a revocation.
    Claims(Vec<Claim>),
    Report(ShutdownReport),
}

/// A statement in the result of a call. A query that says "unknown" makes none.
#[derive(Debug)]
pub(crate) enum Claim {
    Held(LockName, OwnerId),
    NotHeld(LockName),
    Leader(LockName, FencingToken, Candidate),
    NoLeader(LockName),
    /// The holder was revoked, and its lock has ended.
    Ended(LockName),
    Ready,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Acquire(request) = self else { return write!(f, "{self:?}") };
        write!(f, "{:?}", request.method)?;
        for target in &request.targets {
            let shared = if target.is_shared() { " shared" } else { "" };
            write!(f, "{shared} {:?} {:?},", target.kind, target.name)?;
        }
        write!(f, " ttl {:?}", request.ttl)?;
        let times = [
            ("wait", if request.method == Method::Try { Duration::ZERO } else { request.wait }),
            ("renew limit", request.renew_limit.unwrap_or_default()),
            ("once per", request.once_per.unwrap_or_default()),
            ("at least", request.at_least),
            ("takeover delay", request.takeover_delay),
            ("stop margin", request.stop_margin.unwrap_or_default()),
        ];
        for (option, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
            write!(f, ", {option} {time:.0?}")?;
        }
        if request.retries_failed {
            write!(f, ", retry failed")?;
        }
        if let Some(outer) = request.outer {
            write!(f, ", inside hold {outer}")?;
        }
        if request.priority > 0 {
            write!(f, ", priority {}", request.priority)?;
        }
        request.retries.map_or(Ok(()), |retries| write!(f, ", {retries} retries"))
    }
}
