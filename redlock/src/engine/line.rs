//! Callers in order of arrival, of which the first few may ask the nodes.

use std::collections::BTreeMap;

use smallvec::SmallVec;
use tokio::sync::oneshot;

/// Dropping a sender wakes its waiter. So these are dropped after the mutex of the line is released.
pub(crate) type Wakeups<T> = Vec<oneshot::Sender<T>>;

/// Callers are identified by rising numbers. A waiter may be sent a `T`.
#[derive(Debug)]
pub(crate) struct Line<T> {
    /// The callers that may ask, in order.
    active: SmallVec<[u64; 2]>,
    /// All later callers. One that is busy with a round has no sender.
    waiting: BTreeMap<u64, Option<oneshot::Sender<T>>>,
}

impl<T> Default for Line<T> {
    fn default() -> Self {
        Self { active: SmallVec::new(), waiting: BTreeMap::new() }
    }
}

impl<T> Line<T> {
    pub(crate) fn len(&self) -> usize {
        self.active.len() + self.waiting.len()
    }

    pub(crate) fn is_first(&self, id: u64) -> bool {
        self.active.first() == Some(&id)
    }

    /// Adds a caller at the end. Returns whether it is active.
    pub(crate) fn join(&mut self, id: u64, width: usize) -> bool {
        let is_active = self.waiting.is_empty() && self.active.len() < width;
        if is_active {
            self.active.push(id);
        } else {
            self.waiting.insert(id, None);
        }
        is_active
    }

    pub(crate) fn leave(&mut self, id: u64, wakeups: &mut Wakeups<T>) {
        self.active.retain(|other| *other != id);
        wakeups.extend(self.waiting.remove(&id).flatten());
    }

    /// Makes the first `width` callers the active ones.
    pub(crate) fn resize(&mut self, width: usize, wakeups: &mut Wakeups<T>) {
        if self.active.len() > width {
            self.waiting.extend(self.active.drain(width..).map(|id| (id, None)));
        }
        while self.active.len() < width
            && let Some((id, sender)) = self.waiting.pop_first()
        {
            self.active.push(id);
            wakeups.extend(sender);
        }
    }

    /// Returns a channel that closes when the caller becomes active, or `None` if it need not wait.
    pub(crate) fn subscribe(&mut self, id: u64, wakeups: &mut Wakeups<T>) -> Option<oneshot::Receiver<T>> {
        let slot = self.waiting.get_mut(&id)?;
        let (sender, receiver) = oneshot::channel();
        wakeups.extend(slot.replace(sender));
        Some(receiver)
    }

    /// Removes the waiters before `id`, and returns their senders.
    pub(crate) fn take_before(&mut self, id: u64) -> Wakeups<T> {
        let later = self.waiting.split_off(&id);
        std::mem::replace(&mut self.waiting, later).into_values().flatten().collect()
    }

    /// Removes the active callers. Follow it with [`resize`](Self::resize).
    pub(crate) fn evict_active(&mut self) {
        self.active.clear();
    }
}
