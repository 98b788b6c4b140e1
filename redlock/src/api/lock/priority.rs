//! The priority of a waiter in the wait queue. Only elections expose this setting.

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

    /// Explains why this lock's priority has no effect. Returns `Some` if a priority is set, but
    /// the lock does not get its own ticket in the nodes' wait queue.
    pub(crate) fn ignored_priority(&self) -> Option<IgnoredPriority> {
        let client = self.client.as_ref()?;
        if self.priority == 0 {
            return None;
        }

        if let Some(node) = client.driver.node_without(|abilities| abilities.has_queue) {
            return Some(IgnoredPriority {
                reason: format!("{node} has no wait queue"),
                advice: "use only Redis or Valkey nodes, or set no priority",
            });
        }

        if !client.has_wait_queue {
            return Some(IgnoredPriority {
                reason: "the wait queue is switched off".into(),
                advice: "remove waitQueue = false, or set no priority",
            });
        }

        if self.max_retries.is_some() {
            return Some(IgnoredPriority {
                reason: "a candidate with a retry limit does not get its own place in the queue".into(),
                advice: "remove acquireMaxRetries, or set no priority",
            });
        }

        None
    }
}
