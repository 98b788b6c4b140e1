//! Explains why `redlock run` waits, or has not run its command.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use redlock::node::{MemoryStatus, ReaderEntry};
use redlock::{AcquireError, LockGuard, LockName, Locks};
use tokio::time::sleep;

use super::Args;
use crate::log;
use crate::self_deadlock::warn_of_self_deadlock;

impl Args {
    /// Acquires, and says why it takes long: with `--verbose` again and again, otherwise once. Without a
    /// terminal it only reports a quarantine: a wait for another holder is normal.
    pub(super) async fn acquire_and_explain_delays(
        &self,
        locks: &Locks,
        name: &LockName,
        limit: Option<Duration>,
    ) -> Result<Option<LockGuard>, AcquireError> {
        if (limit.is_some() || self.waits_forever()) && self.slots.is_none() {
            warn_of_self_deadlock(locks, name, self.shared, "give one of the two another name").await;
        }
        let mut acquired = Box::pin(self.acquire(locks, name, limit));
        let mut pause = Duration::from_secs(if self.verbose { 1 } else { 3 });
        let mut explains = true;
        loop {
            let reason = async {
                loop {
                    sleep(pause).await;
                    if !self.explains() && !is_quarantined(locks) {
                        continue;
                    }
                    // The quarantine may end meanwhile.
                    match locks.readiness().await {
                        readiness if !readiness.is_ready() => break readiness.to_string(),
                        _ if self.explains() => break self.describe_holder(locks, name).await,
                        _ => {}
                    }
                }
            };
            tokio::select! {
                biased;
                acquired = &mut acquired => return acquired,
                reason = reason, if explains => {
                    log::info(format_args!("waits: {reason}"));
                    explains = self.verbose;
                }
            }
            pause = (pause * 2).min(Duration::from_secs(60));
        }
    }

    /// Whether somebody reads explanations.
    fn explains(&self) -> bool {
        self.verbose || io::stderr().is_terminal()
    }

    pub(super) async fn explain_skip(&self, locks: &Locks, name: &LockName) -> String {
        if (self.verbose || log::is_on())
            && self.once_per.is_some()
            && let Ok(Some(period)) = locks.period(name).await
        {
            return AcquireError::NotDue(Box::new(period)).to_string();
        }
        self.describe_holder(locks, name).await
    }

    async fn describe_holder(&self, locks: &Locks, name: &LockName) -> String {
        match self.slots {
            Some(1) => return format!("the only slot of {name} is taken"),
            Some(slots) => return format!("all {slots} slots of {name} are taken"),
            None => {}
        }
        // The nodes are asked only if somebody reads the result.
        let view =
            if self.explains() || log::is_on() { locks.look(name.as_bytes()).await.ok() } else { None };
        let is_reserved = view.as_ref().is_some_and(|view| view.is_free() && view.waiters() > Some(0));
        let is_free = view.as_ref().is_some_and(|view| view.is_free());
        match view.and_then(|view| view.holder()) {
            Some(holding) if self.shared && (1..ReaderEntry::MAX_PER_NAME).contains(&holding.readers) => {
                format!("{name} is {holding}, and a writer is waiting")
            }
            Some(holding) => format!("{name} is {holding}"),
            None if is_reserved => format!("{name} is free, but an earlier waiter is first in the queue"),
            None if is_free => format!("{name} was not available, but has just become free"),
            None => format!("{name} was not available, and no holder is known"),
        }
    }
}

/// Whether nodes in quarantine are needed for a quorum. Sends no request.
fn is_quarantined(locks: &Locks) -> bool {
    let (mut quarantined, mut admitted) = (0, 0);
    for node in locks.nodes() {
        match node.standing() {
            MemoryStatus::Marked(marker) if marker.floor.is_none() => quarantined += 1,
            MemoryStatus::Marked(_) | MemoryStatus::Unguarded => admitted += 1,
            _ => {}
        }
    }
    quarantined > 0 && admitted < locks.quorum().size()
}
