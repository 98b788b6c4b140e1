//! Waits for the program to acquire its locks after the faults, and records those that stay idle.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use redlock::Instant;

use super::Program;
use crate::chaos::Result;
use crate::chaos::session::{Clients as _, direct_urls};
use crate::fault::{ClientControl as _, Refusals};
use crate::history::{IdleLock, IdleState, RunEvent, nanos};
use crate::program::{Demand, Overdue, Recovery};

/// Each poll visits every name, and delays the reports meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Program<'_> {
    pub(super) fn recovery_timeout(&self) -> Duration {
        self.session.recovery_timeout(self.copies.max_validity())
    }

    /// Whether a correct lock can outlast the wait. Only a key beyond the reported validity shows a
    /// fault then.
    fn may_outlast_wait(&self) -> bool {
        self.copies.max_validity() > self.recovery_timeout()
    }

    /// Waits for one more hold, and for each overdue lock. Without a new hold, liveness stays
    /// untested after a signal, or if a holder keeps its lock.
    pub(super) fn wait_for_recovery(&self) -> Result<()> {
        let session = self.session;
        session.progress.phase("faults repaired; waiting for the clients to recover");
        self.refusals.get_or_init(|| Refusals::observe(&session.network));

        let repaired = Instant::now();
        let start = repaired.as_nanos();
        let recovery = Recovery {
            start,
            settled: start + nanos(2 * session.plan.ttl),
            deadline: start + nanos(self.recovery_timeout()),
        };
        if self.wait_for_locks(recovery)? {
            session.recorder.run_at(repaired, RunEvent::FaultsRepaired);
        }

        self.check_health()
    }

    /// Returns whether the wait has tested liveness.
    fn wait_for_locks(&self, recovery: Recovery) -> Result<bool> {
        let session = self.session;
        let earlier_holds = self.copies.hold_count();
        let mut blocked = None;

        loop {
            self.check_health()?;
            let now = Instant::now().as_nanos();
            let is_settled = now >= recovery.settled;
            let is_kept = is_settled && !self.copies.holders().is_empty();
            let has_entered = earlier_holds == 0 || self.copies.hold_count() > earlier_holds;
            let awaits_lock =
                self.copies.overdue(recovery).iter().any(|lock| is_awaited(lock, blocked.as_ref()));

            let has_recovered = (has_entered || is_kept) && !awaits_lock;
            if has_recovered || session.is_interrupted() {
                return Ok(has_entered);
            }
            if now >= recovery.deadline {
                self.record_idle_locks(recovery)?;
                return Ok(has_entered || !is_kept && !self.may_outlast_wait());
            }

            if is_settled && blocked.is_none() {
                blocked = Some(self.blocked_locks(recovery)?);
            }
            if session.diagnosis.needs_saving() {
                session.save_explanations(self)?;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn blocked_locks(&self, recovery: Recovery) -> Result<BTreeMap<String, IdleState>> {
        let overdue = self.copies.overdue(recovery);
        let urls = direct_urls(&*self.session.fleet);
        let names = overdue.iter().map(|lock| lock.name.as_str()).collect();
        Ok(self.session.diagnosis.blocked_locks(&self.history()?, &names, recovery.start, &urls))
    }

    fn record_idle_locks(&self, recovery: Recovery) -> Result<()> {
        let blocked = self.blocked_locks(recovery)?;

        // A client may have entered while the nodes were asked.
        for Overdue { name, holds, demand } in self.copies.overdue(recovery) {
            let unexplained = (demand == Demand::Frequent).then_some(IdleState::Unexplained);
            let Some(state) = blocked.get(&name).copied().or(unexplained) else { continue };
            if state != IdleState::Stuck && self.may_outlast_wait() {
                continue;
            }

            let idle = RunEvent::LockIdle { lock: IdleLock { name, holds, state }, since: recovery.start };
            self.session.recorder.run_at(Instant::now(), idle);
        }
        Ok(())
    }
}

/// A replaced name prolongs the wait only if it is blocked once the clients have settled.
fn is_awaited(lock: &Overdue, blocked: Option<&BTreeMap<String, IdleState>>) -> bool {
    lock.demand != Demand::Replaced || blocked.is_none_or(|all| all.contains_key(&lock.name))
}
