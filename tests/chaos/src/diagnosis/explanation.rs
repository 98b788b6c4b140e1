//! The explanation of one violation, as the terminal, the JSON and the page show it.
//!
//! Its texts contain no passwords and no control characters. Times are seconds since the start of
//! the run.

use std::time::Duration;

use serde::Serialize;

use crate::text::readable;

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Explanation {
    /// `None` unless the traffic shows the cause.
    pub cause: Option<Cause>,
    /// Further observations that narrow the cause down.
    pub notes: Vec<String>,
    pub faults: Vec<ActiveFault>,
    pub blocking_keys: Vec<BlockingKey>,
    /// The commands and reports of the involved clients, in order.
    pub steps: Vec<Step>,
    pub scripts: Vec<Script>,
}

impl Explanation {
    /// The number of nodes in the steps.
    pub fn nodes(&self) -> usize {
        self.steps.iter().flat_map(|step| &step.replies).map(|reply| reply.node + 1).max().unwrap_or(0)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Cause {
    pub kind: CauseKind,
    /// One sentence.
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    NoAcquire,
    TooFewGrants,
    StaleReply,
    DifferentKeys,
    /// No longer reported, because only the reply of a script could show it.
    GrantedTwice,
    LateGrant,
    SetWithoutNx,
    CheckThenSet,
    SameValue,
    DeleteWithoutCheck,
    IneffectiveOwnerCheck,
    CheckThenDelete,
    DeleteAfterFailedAttempt,
    EarlyRelease,
    TtlShortened,
    NodeLostKey,
    ValidityTooLong,
    NoRenewal,
    IneffectiveRenewal,
    LateRenewal,
    FailedRenewal,
    MinorityRenewal,
    RenewalWithoutCheck,
    RenewalOverwrites,
    Reacquired,
    TokenNotFromRedis,
    TokenBeforeLock,
    TokenAfterExpiry,
    TokenNotIncremented,
    TokenNotHighest,
    CounterReset,
    CountersDiffer,
    PeriodNotKept,
    NoTtl,
    LongTtl,
    KeptAlive,
    NoCommands,
    ErrorReplies,
    TooFewNodes,
    GrantsUnused,
}

/// A fault that was in effect at a violation, or shortly before it.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ActiveFault {
    pub kind: String,
    pub target: String,
    pub detail: String,
    pub from_seconds: f64,
    /// `None` for an instant fault, and for one that was not repaired yet.
    pub to_seconds: Option<f64>,
}

impl ActiveFault {
    pub fn describe(&self) -> String {
        let Self { kind, target, detail, from_seconds: from, to_seconds } = self;
        let detail = if detail.is_empty() { String::new() } else { format!(" ({detail})") };

        match to_seconds {
            Some(to) => format!("{kind} of {target}{detail}, from {from:.3} s to {to:.3} s"),
            None => format!("{kind} of {target}{detail}, at {from:.3} s"),
        }
    }
}

/// A key that the waiting clients asked for, and that a node still had at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BlockingKey {
    pub node: usize,
    pub key: String,
    /// `None` unless the key holds a string.
    pub value: Option<String>,
    /// `None` if the key never expires.
    pub ttl_millis: Option<u64>,
}

impl BlockingKey {
    pub fn ttl(&self) -> String {
        match self.ttl_millis {
            Some(millis) => format!("TTL {}", readable(Duration::from_millis(millis))),
            None => "no TTL".to_owned(),
        }
    }
}

/// A command that a client sent to one or more nodes, or another event of the client.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Step {
    pub at_seconds: f64,
    pub client: usize,
    /// The words of the command. It is empty for another event.
    pub command: Vec<String>,
    pub replies: Vec<NodeReply>,
    /// The other event, or the delay of the command's messages.
    pub note: Option<String>,
    /// Whether the cause rests on this step.
    pub is_evidence: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct NodeReply {
    pub node: usize,
    /// `None` if the node did not reply.
    pub reply: Option<String>,
    /// The time at which the node replied.
    pub executed_seconds: Option<f64>,
    /// The time at which the reply reached the client's connection.
    pub delivered_seconds: Option<f64>,
    /// Whether the command or the reply was late or lost. The note of the step has the details.
    pub is_late: bool,
}

impl NodeReply {
    pub fn text(&self) -> &str {
        self.reply.as_deref().unwrap_or("no reply")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Script {
    /// The word that stands for the script in the steps.
    pub name: String,
    /// The start of the source, on one line.
    pub source: String,
}
