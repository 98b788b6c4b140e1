//! The priority of a waiter. Only elections offer it.

use super::Lock;

/// The reason why a priority has no effect, and the remedy.
pub(crate) struct IgnoredPriority {
    pub(crate) reason: String,
    pub(crate) advice: &'static str,
}

impl Lock {
    pub(crate) fn priority(self, priority: u64) -> Self {
        self.with(|lock| lock.priority = priority)
    }

    /// `Some` if the lock has a priority, and no ticket of its own in the queue of the nodes.
    pub(crate) fn ignored_priority(&self) -> Option<IgnoredPriority> {
        let core = self.core.as_ref().filter(|_| self.priority > 0)?;
        let (reason, advice) = match core.driver.nodes().iter().find(|node| !node.has_queue()) {
            Some(node) => (
                format!("{} has no wait queue", node.address()),
                "use only Redis or Valkey nodes, or set no priority",
            ),
            None if !core.has_wait_queue => {
                ("the wait queue is switched off".into(), "remove waitQueue = false, or set no priority")
            }
            None if self.max_retries.is_some() => (
                "a candidate with a limit of retries has no place of its own in the queue".into(),
                "remove acquireMaxRetries, or set no priority",
            ),
            None => return None,
        };
        Some(IgnoredPriority { reason, advice })
    }
}
