//! A check: a clause of the contract, its preconditions, and its test.

use std::fmt;

use futures::future::LocalBoxFuture;

use super::fixture::Fixture;
use super::{Subject, stage};
use crate::node::{Abilities, Durability, LateRequests, MemoryStatus, Node};

/// The result of a check's body.
pub(super) type TestResult<T = ()> = Result<T, Violation>;

/// The clause is broken.
#[derive(Debug)]
pub(super) struct Violation {
    pub(super) expected: String,
    pub(super) found: String,
}

impl Violation {
    pub(super) fn new(expected: impl Into<String>, found: impl Into<String>) -> Self {
        Self { expected: expected.into(), found: found.into() }
    }
}

/// Fails the check unless the condition holds. Takes the expectation and, after a semicolon, the
/// actual result.
macro_rules! ensure {
    ($is_so:expr, $expected:expr; $($found:tt)+) => {
        if !$is_so {
            return Err($crate::testing::conformance::check::Violation::new($expected, format!($($found)+)));
        }
    };
}
pub(super) use ensure;

/// The test of one clause of the contract of [`Node`].
#[derive(Clone, Copy)]
pub struct Check {
    pub(super) name: &'static str,
    pub(super) clause: &'static str,
    pub(super) needs: &'static [Need],
    pub(super) body: fn(Fixture) -> LocalBoxFuture<'static, TestResult>,
}

/// The checks of a file, each a function of its name: when it applies, and the clause that it is
/// about.
macro_rules! checks {
    ($($body:ident $([$($need:ident),+])?: $clause:literal;)+) => {
        pub(super) fn checks() -> Vec<$crate::testing::conformance::check::Check> {
            vec![$($crate::testing::conformance::check::Check {
                name: stringify!($body),
                clause: $clause,
                needs: &[$($($crate::testing::conformance::check::Need::$need),+)?],
                body: |fixture| Box::pin($body(fixture)),
            }),+]
        }
    };
}
pub(super) use checks;

impl Check {
    /// The check's name, which states a behaviour: `a_release_repeated_changes_nothing`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The clause of the contract that it is about.
    pub fn clause(&self) -> &'static str {
        self.clause
    }

    /// The preconditions of the check. Without any, it always applies.
    pub fn needs(&self) -> &'static [Need] {
        self.needs
    }

    /// Runs it alone on fresh clients. See [`run`](super::run) for all of them.
    pub fn run(&self, subject: &Subject) -> Outcome {
        let report = stage::run(subject, vec![*self]);
        report.entries().first().map_or(Outcome::Ok, |entry| entry.outcome().clone())
    }

    /// Whether it disturbs others on the same store.
    pub(super) fn is_alone(&self) -> bool {
        self.needs.iter().any(|need| need.disturbs())
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check").field("name", &self.name).field("needs", &self.needs).finish_non_exhaustive()
    }
}

/// When a check applies. `Display` describes the condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Need {
    /// [`Abilities::fencing`].
    Fencing,
    /// No [`Abilities::fencing`].
    NoFencing,
    /// [`Abilities::descriptions`].
    Descriptions,
    /// [`Abilities::notification`].
    Notification,
    /// No [`Abilities::notification`].
    NoNotification,
    /// [`LateRequests::Refused`].
    LateRefused,
    /// [`LateRequests::EndsInTime`].
    LateEndsInTime,
    /// [`Durability::Durable`].
    Durable,
    /// [`Abilities::settable_clock`].
    SettableClock,
    /// A [`memory_status`](crate::node::Node::memory_status) that is not
    /// [`MemoryStatus::Unguarded`].
    Marker,
    /// [`MemoryStatus::Unguarded`].
    NoMarker,
    /// [`Subject::pausing`].
    Pausing,
    /// [`Subject::restarting`].
    Restarting,
    /// [`Subject::forgetting`].
    Forgetting,
    /// [`Abilities::can_revoke`].
    Revocation,
    /// [`Abilities::has_queue`].
    WaitQueue,
    /// [`Abilities::can_share`].
    Sharing,
    /// [`Abilities::has_periods`].
    Periods,
}

impl Need {
    /// Whether checks with this need disturb others on the same store.
    fn disturbs(self) -> bool {
        matches!(self, Self::Marker | Self::Pausing | Self::Restarting | Self::Forgetting)
    }

    pub(super) fn is_met(self, subject: &Subject, node: &dyn Node, status: MemoryStatus) -> bool {
        let abilities: Abilities = node.abilities();
        match self {
            Self::Fencing => abilities.fencing,
            Self::NoFencing => !abilities.fencing,
            Self::Descriptions => abilities.descriptions,
            Self::Notification => abilities.notification,
            Self::NoNotification => !abilities.notification,
            Self::Revocation => abilities.can_revoke,
            Self::Periods => abilities.has_periods,
            Self::WaitQueue => abilities.has_queue,
            Self::Sharing => abilities.can_share,
            Self::LateRefused => abilities.late_requests == LateRequests::Refused,
            Self::LateEndsInTime => abilities.late_requests == LateRequests::EndsInTime,
            Self::Durable => abilities.durability == Durability::Durable,
            Self::SettableClock => abilities.settable_clock,
            Self::Marker => status != MemoryStatus::Unguarded,
            Self::NoMarker => status == MemoryStatus::Unguarded,
            Self::Pausing => subject.pause.is_some(),
            Self::Restarting => subject.restart.is_some(),
            Self::Forgetting => subject.forget.is_some(),
        }
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fencing => "for nodes with fencing counters (`Abilities::fencing`)",
            Self::NoFencing => "for nodes without fencing counters (`Abilities::fencing`)",
            Self::Descriptions => "for nodes that keep descriptions (`Abilities::descriptions`)",
            Self::Notification => "for nodes that notify (`Abilities::notification`)",
            Self::NoNotification => "for nodes that do not notify (`Abilities::notification`)",
            Self::Revocation => "for nodes that can revoke (`Abilities::can_revoke`)",
            Self::Periods => "for nodes that keep period records (`Abilities::has_periods`)",
            Self::WaitQueue => "for nodes with a wait queue (`Abilities::has_queue`)",
            Self::Sharing => "for nodes with shared locks (`Abilities::can_share`)",
            Self::LateRefused => "for nodes that refuse late requests (`Abilities::late_requests`)",
            Self::LateEndsInTime => "for nodes whose late grants end in time (`Abilities::late_requests`)",
            Self::Durable => "for durable nodes (`Abilities::durability`)",
            Self::SettableClock => "for nodes whose clock can be set (`Abilities::settable_clock`)",
            Self::Marker => "for nodes with a marker (`Node::memory_status`)",
            Self::NoMarker => "for nodes without a marker (`Node::memory_status`)",
            Self::Pausing => "the store cannot be stopped here (`Subject::pausing`)",
            Self::Restarting => "the store cannot be restarted here (`Subject::restarting`)",
            Self::Forgetting => "the store cannot be made to forget here (`Subject::forgetting`)",
        })
    }
}

/// How a check ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The check has found no violation of the clause.
    Ok,
    /// The clause does not apply to a node with these abilities, or the subject lacks a hook. The
    /// text says which.
    NotApplicable(String),
    /// The clause is broken.
    Failed {
        /// The behaviour that the contract demands.
        expected: String,
        /// The node's actual behaviour.
        found: String,
    },
}

impl Outcome {
    /// Whether the clause is broken.
    pub fn is_failed(&self) -> bool {
        matches!(self, Self::Failed { .. })
    }
}

impl From<TestResult> for Outcome {
    fn from(result: TestResult) -> Self {
        match result {
            Ok(()) => Self::Ok,
            Err(Violation { expected, found }) => Self::Failed { expected, found },
        }
    }
}
