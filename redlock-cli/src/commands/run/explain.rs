//! Explains why `redlock run` waits, or has not run its command.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use redlock::node::{MemoryStatus, ReaderEntry};
use redlock::{AcquireError, LockGuard, LockName, Locks};
use tokio::time::sleep;

use super::Args;
use super::scheduled::has_quarantine;
use crate::listing::is_ensemble;
use crate::log;
use crate::permanent_key;
use crate::self_deadlock::warn_of_self_deadlock;

impl Args {
    /// Acquires, and says why it takes long: with `--verbose` again and again, otherwise once.
    /// Without a terminal it only reports a quarantine: a wait for another holder is normal.
    pub(super) async fn acquire_and_explain_delays(
        &self,
        locks: &Locks,
        name: &LockName,
        limit: Option<Duration>,
    ) -> Result<Option<LockGuard>, AcquireError> {
        let waits = limit.is_some() || self.waits_forever();
        if waits && self.slots.is_none() {
            warn_of_self_deadlock(locks, name, self.shared, "use a different lock name for one of the two")
                .await;
        }

        let mut acquired =
            Box::pin(self.despite_quarantine(locks, async || self.acquire(locks, name, limit).await));
        let mut key_check = Box::pin(permanent_key::report(locks, name, || true));
        let mut pause = Duration::from_secs(if self.verbose { 1 } else { 3 });
        let mut wants_reason = true;
        loop {
            tokio::select! {
                biased;
                acquired = &mut acquired => return acquired,
                never = &mut key_check, if self.waits_forever() && self.slots.is_none() => never,
                reason = self.next_reason(locks, name, pause), if wants_reason => {
                    log::info(format_args!("waits: {reason}"));
                    wants_reason = self.verbose;
                }
            }

            pause = (pause * 2).min(Duration::from_secs(60));
        }
    }

    /// Checks after each pause, until the wait has a reason that is worth a message.
    async fn next_reason(&self, locks: &Locks, name: &LockName, pause: Duration) -> String {
        // Only a request shows the quarantine of an etcd or ZooKeeper. It runs from the start of
        // the wait, so one check is enough.
        let mut may_hide_quarantine = locks.nodes().iter().any(is_ensemble);
        loop {
            sleep(pause).await;
            let reports_any_outage = self.explains() || is_quarantined(locks);
            if !reports_any_outage && !may_hide_quarantine {
                continue;
            }
            may_hide_quarantine = false;

            // The quarantine may end meanwhile.
            let readiness = locks.readiness().await;
            if !readiness.is_ready() && (reports_any_outage || has_quarantine(&readiness)) {
                return readiness.to_string();
            }
            if self.explains() {
                return self.explain_skip(locks, name).await;
            }
        }
    }

    /// Whether somebody reads explanations.
    fn explains(&self) -> bool {
        self.verbose || io::stderr().is_terminal()
    }

    /// The reason why the command cannot run now: the job is not due, or the lock is taken.
    pub(super) async fn explain_skip(&self, locks: &Locks, name: &LockName) -> String {
        if (self.explains() || log::is_on())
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

        // The nodes are inspected only if somebody reads the result.
        let unknown = format!("{name} was not available, and no holder is known");
        if !self.explains() && !log::is_on() {
            return unknown;
        }
        let Ok(view) = locks.look(name.as_bytes()).await else { return unknown };

        if let Some(holding) = view.holder() {
            let state = self.source.complete_advice(&holding);

            // Only a waiting writer keeps a reader from joining others below their limit.
            if self.shared && (1..ReaderEntry::MAX_PER_NAME).contains(&holding.readers) {
                return format!("{name} is {state}, and a writer is waiting");
            }
            return format!("{name} is {state}");
        }

        if !view.is_free() {
            return unknown;
        }
        if view.waiters().unwrap_or(0) > 0 {
            return format!("{name} is free, but an earlier waiter is first in the queue");
        }
        format!("{name} was not available, but has just become free")
    }
}

/// Whether nodes in quarantine are needed for a quorum. Sends no request.
fn is_quarantined(locks: &Locks) -> bool {
    let mut quarantined = 0;
    let mut admitted = 0;
    for node in locks.nodes() {
        match node.memory_status() {
            MemoryStatus::Marked(marker) if marker.floor.is_none() => quarantined += 1,
            MemoryStatus::Marked(_) | MemoryStatus::Unguarded => admitted += 1,
            _ => {}
        }
    }
    quarantined > 0 && admitted < locks.quorum().size()
}
