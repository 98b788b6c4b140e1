//! Records which server processes have passed the preflight checks.
//! `engine::fleet::voting::vetting` runs the checks.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::env::lock;
use crate::id::{Incarnation, Instant};
use crate::node::{Identity, NodeError};
use crate::protections::Protections;
use crate::protocol::safety::eviction::Eviction;
use crate::protocol::safety::process::{Processes, is_checked};

/// A server's identity, as reported by a probe.
#[derive(Debug, Clone)]
pub(crate) struct Probed {
    pub(crate) identity: Identity,
    pub(crate) incarnation: Option<Incarnation>,
}

impl Probed {
    pub(crate) fn processes(&self) -> Processes<'_> {
        Processes { ids: &self.identity.processes, incarnation: self.incarnation }
    }
}

/// The state of the preflight checks for the server process that was last seen at an address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum CheckState {
    /// The process has yet to be checked.
    #[default]
    Due,
    /// The node did not reply to the checks.
    Away(NodeError),
    /// The server failed the checks, and somebody must change a setting. The checks are repeated in
    /// the background, but callers do not wait for them.
    Unfit(NodeError),
    /// The process may vote.
    Passed,
}

/// The results of the checks at one address.
#[derive(Debug, Default)]
struct Record {
    /// The last server that passed the checks. Another one may have replaced it since.
    passed: Option<Probed>,
    /// The server that the latest checks have refused.
    refused: Option<Probed>,
    state: CheckState,
    /// The result of the checks since a server passed. It outlasts that server, because a restart
    /// does not end the locks that were evicted.
    eviction: Eviction,
    /// The text and advice of the latest check, if it found eviction.
    eviction_finding: Option<String>,
}

/// The checks of all nodes.
#[derive(Debug)]
pub(crate) struct Checks {
    protections: Protections,
    records: Mutex<Vec<Record>>,
    /// For each node, wakes the task that vets it.
    wake: Box<[Notify]>,
    /// Signals the end of each attempt to vet a node.
    pub(crate) attempted: Notify,
    pub(crate) closed: watch::Sender<bool>,
}

impl Checks {
    pub(crate) fn new(nodes: usize, protections: Protections) -> Self {
        Self {
            protections,
            records: Mutex::new((0..nodes).map(|_| Record::default()).collect()),
            wake: (0..nodes).map(|_| Notify::new()).collect(),
            attempted: Notify::new(),
            closed: watch::Sender::new(false),
        }
    }

    /// Whether a reply comes from processes that passed the checks. Schedules the checks if the
    /// processes are new.
    pub(crate) fn observe(&self, node: usize, reply: Processes<'_>) -> bool {
        self.observe_grant(node, reply).0
    }

    /// Like [`observe`](Self::observe), but also returns whether the node evicts, so that a vote
    /// takes the mutex only once.
    pub(crate) fn observe_grant(&self, node: usize, reply: Processes<'_>) -> (bool, Eviction) {
        let mut records = lock(&self.records);
        let record = &mut records[node];
        let eviction = record.eviction;
        let has_passed = self.is_from(record.passed.as_ref(), reply);

        match record.state {
            // Another process has replaced the one that passed.
            CheckState::Passed if !has_passed => {}
            // The server that failed the checks has been replaced, so check the new one.
            CheckState::Unfit(_) if self.is_from_successor(record.refused.as_ref(), reply) => {
                record.refused = None;
            }
            // The server is known, or its checks are pending already.
            _ => return (has_passed, eviction),
        }

        record.state = CheckState::Due;
        drop(records);
        self.request(node);
        (has_passed, eviction)
    }

    /// Whether a reply comes from the processes that were checked as `server`.
    fn is_from(&self, server: Option<&Probed>, reply: Processes<'_>) -> bool {
        is_checked(server.map(Probed::processes), reply, &self.protections)
    }

    /// Whether `server` is known and the reply comes from a different server.
    fn is_from_successor(&self, server: Option<&Probed>, reply: Processes<'_>) -> bool {
        server.is_some() && !self.is_from(server, reply)
    }

    /// Records that a server passed the checks, so that its votes count. If the same server has
    /// already passed under another address, records nothing and returns the index of that address
    /// as the error.
    pub(crate) fn pass(
        &self,
        node: usize,
        server: Probed,
        is_duplicate: impl Fn(usize, &Identity) -> bool,
    ) -> Result<(), usize> {
        // The search and the update share one lock, so that two addresses of a server cannot both
        // pass.
        let mut records = lock(&self.records);
        for (other, record) in records.iter().enumerate() {
            // Only compare with nodes in the state `Passed`. In any other state, `record.passed`
            // may describe a server that is no longer at that address.
            if other == node || record.state != CheckState::Passed {
                continue;
            }
            if let Some(passed) = &record.passed
                && is_duplicate(other, &passed.identity)
            {
                return Err(other);
            }
        }

        let record = &mut records[node];
        record.passed = Some(server);
        record.refused = None;
        record.state = CheckState::Passed;
        Ok(())
    }

    /// Records which server failed the checks, so that a replacement at the same address is checked
    /// afresh.
    pub(crate) fn refuse(&self, node: usize, server: Probed) {
        lock(&self.records)[node].refused = Some(server);
    }

    /// Whether a server has failed the checks, and none has passed in its place.
    pub(crate) fn has_refused(&self) -> bool {
        lock(&self.records).iter().any(|record| record.refused.is_some())
    }

    /// Records a failed attempt, unless the current process has already passed.
    pub(crate) fn fail(&self, node: usize, result: CheckState) {
        let state = &mut lock(&self.records)[node].state;
        if *state != CheckState::Passed {
            *state = result;
        }
    }

    /// Records a later check of a server that has passed. `reason` describes its eviction.
    pub(crate) fn record_eviction(
        &self,
        node: usize,
        evicts: bool,
        reason: Option<String>,
        now: Instant,
        longest_lock: Duration,
    ) {
        let record = &mut lock(&self.records)[node];
        record.eviction = record.eviction.after_check(evicts, now, longest_lock);
        record.eviction_finding = reason;
    }

    pub(crate) fn eviction(&self, node: usize) -> Eviction {
        lock(&self.records)[node].eviction
    }

    pub(crate) fn eviction_finding(&self, node: usize) -> Option<String> {
        lock(&self.records)[node].eviction_finding.clone()
    }

    pub(crate) fn state(&self, node: usize) -> CheckState {
        lock(&self.records)[node].state.clone()
    }

    pub(crate) fn is_unfit(&self, node: usize) -> bool {
        matches!(lock(&self.records)[node].state, CheckState::Unfit(_))
    }

    /// The latest server that has passed.
    pub(crate) fn passed(&self, node: usize) -> Option<Probed> {
        lock(&self.records)[node].passed.clone()
    }

    /// Whether any process at this address has ever passed.
    pub(crate) fn has_ever_passed(&self, node: usize) -> bool {
        lock(&self.records)[node].passed.is_some()
    }

    /// Wakes the task that vets this node.
    pub(crate) fn request(&self, node: usize) {
        self.wake[node].notify_one();
    }

    /// Waits for a [`request`](Self::request). One that was made before this call counts too.
    pub(crate) async fn requested(&self, node: usize) {
        self.wake[node].notified().await;
    }
}

#[test]
fn refusal_ends_with_its_server() {
    use crate::node::NodeErrorKind;

    let server =
        |memory| Probed { identity: Identity::default(), incarnation: Some(Incarnation::new(memory)) };
    let error = NodeError::not_applied(&"a".into(), NodeErrorKind::Unsupported, "evicts keys");
    let checks = Checks::new(1, Protections::default());
    checks.refuse(0, server(1));
    checks.fail(0, CheckState::Unfit(error));
    assert!(!checks.observe(0, server(1).processes()));
    assert!(checks.is_unfit(0));
    assert!(!checks.observe(0, server(2).processes()));
    assert_eq!(checks.state(0), CheckState::Due);
}
