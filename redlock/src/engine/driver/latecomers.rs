//! The nodes that had not replied when the start went on with a quorum. Their votes count once they are validated.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::{Mutex, MutexGuard, Notify};

use crate::env::lock;
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::Quorum;

/// A bit for each node.
const _: () = assert!(Quorum::MAX_NODES <= 64);

/// The nodes that are still to be validated.
#[derive(Debug, Default)]
pub(crate) struct Latecomers {
    nodes: AtomicU64,
    /// The nodes that were found unfit. They are still validated, but nobody waits for them.
    rejected: AtomicU64,
    /// The reason why each one has failed its latest check.
    causes: std::sync::Mutex<BTreeMap<usize, (NodeErrorKind, String)>>,
    closed: AtomicBool,
    /// Signals a grant of a latecomer, or the end of the client.
    changed: Notify,
    /// Serialises the validations, because two latecomers may be one server.
    turn: Mutex<()>,
}

impl Latecomers {
    /// Stops counting the votes of this node.
    pub(crate) fn hold_back(&self, node: usize) {
        self.nodes.fetch_or(1 << node, Ordering::SeqCst);
    }

    /// Waits for the exclusive right to validate a node and let it in.
    pub(crate) async fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Lets the votes of a validated node count.
    pub(crate) fn let_in(&self, node: usize) {
        self.nodes.fetch_and(!(1 << node), Ordering::SeqCst);
    }

    pub(crate) fn set_cause(&self, node: usize, kind: NodeErrorKind, why: &str) {
        lock(&self.causes).insert(node, (kind, why.to_owned()));
    }

    /// Adds the result of the node's latest check to the error that replaces its grant.
    pub(super) fn with_cause(&self, node: usize, error: NodeError) -> NodeError {
        match lock(&self.causes).get(&node) {
            Some((kind, why)) => {
                NodeError { kind: *kind, detail: format!("{} (last result: {why})", error.detail), ..error }
            }
            None => error,
        }
    }

    pub(crate) fn reject(&self, node: usize) {
        self.rejected.fetch_or(1 << node, Ordering::SeqCst);
    }

    pub(super) fn is_rejected(&self, node: usize) -> bool {
        self.contains(node) && self.rejected.load(Ordering::SeqCst) & (1 << node) != 0
    }

    pub(crate) fn contains(&self, node: usize) -> bool {
        self.nodes.load(Ordering::SeqCst) & (1 << node) != 0
    }

    /// Triggers the validations, because a latecomer has replied.
    pub(super) fn knock(&self) {
        self.changed.notify_waiters();
    }

    /// Ends the validations.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.changed.notify_waiters();
    }

    /// Waits for a [`knock`](Self::knock), or for `pause`.
    pub(crate) async fn wait(&self, pause: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.changed.notified() => {}
            () = pause => {}
        }
    }

    /// Completes after [`close`](Self::close).
    pub(crate) async fn closed(&self) {
        loop {
            // Subscribe before checking, so that a close in between is not missed.
            let changed = self.changed.notified();
            if self.closed.load(Ordering::SeqCst) {
                return;
            }
            changed.await;
        }
    }
}
