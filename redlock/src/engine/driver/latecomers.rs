//! Nodes that had not answered when the start went on with a quorum: their votes count once they were judged.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::{Mutex, MutexGuard, Notify};

use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::Quorum;

/// A bit for each node.
const _: () = assert!(Quorum::MAX_NODES <= 64);

/// The nodes that are still to be judged.
#[derive(Debug, Default)]
pub(crate) struct Latecomers {
    nodes: AtomicU64,
    /// Those that were found unfit. They are still checked, but nobody waits for them.
    rejected: AtomicU64,
    /// The reason why each one has failed its latest check.
    causes: std::sync::Mutex<BTreeMap<usize, (NodeErrorKind, String)>>,
    closed: AtomicBool,
    /// One of them has granted something, or all is over.
    news: Notify,
    /// Two of them may be one server: they are judged one after the other.
    turn: Mutex<()>,
}

impl Latecomers {
    /// The votes of this node do not count from now on.
    pub(crate) fn hold_back(&self, node: usize) {
        self.nodes.fetch_or(1 << node, Ordering::SeqCst);
    }

    /// Who has it judges, and lets in, alone.
    pub(crate) async fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// It was judged.
    pub(crate) fn let_in(&self, node: usize) {
        self.nodes.fetch_and(!(1 << node), Ordering::SeqCst);
    }

    pub(crate) fn set_cause(&self, node: usize, kind: NodeErrorKind, why: &str) {
        self.causes.lock().unwrap_or_else(PoisonError::into_inner).insert(node, (kind, why.to_owned()));
    }

    /// Adds the result of the node's latest check to the error that replaces its grant.
    pub(super) fn with_cause(&self, node: usize, error: NodeError) -> NodeError {
        match self.causes.lock().unwrap_or_else(PoisonError::into_inner).get(&node) {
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

    /// A node that is held back has granted something: it is worth a look.
    pub(super) fn knock(&self) {
        self.news.notify_waiters();
    }

    /// Nobody needs them any more.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.news.notify_waiters();
    }

    /// Waits until one has granted something, or for `pause`.
    pub(crate) async fn wait(&self, pause: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.news.notified() => {}
            () = pause => {}
        }
    }

    /// Completes when nobody needs them any more.
    pub(crate) async fn closed(&self) {
        loop {
            // Made before the look, so that a close in between is not missed.
            let news = self.news.notified();
            if self.closed.load(Ordering::SeqCst) {
                return;
            }
            news.await;
        }
    }
}
