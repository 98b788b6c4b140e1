//! Redirects scheduled faults to a current holder, and to the nodes that granted its lock.
//!
//! The schedule names placeholders. Two placeholders swap their targets only while no fault affects
//! either, so the limits of the schedule still hold for the real nodes.

use std::thread;
use std::time::{Duration, Instant};

use redlock_testkit::network::Protocol;

use super::executor::Executor;
use super::limits::{Limits, Place};
use super::{FaultKind, Figures, Injection, Injector, Plan, Prolongation, Scope};
use crate::fleet::{Action, Fleet};
use crate::history::Target;

/// A client that holds a contested lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    pub client: usize,
    pub name: String,
    /// The start of the hold, on the clock of the history.
    pub since: u64,
}

impl Holder {
    pub(crate) fn age(&self) -> Duration {
        redlock::Instant::now().saturating_since(redlock::Instant::from_nanos(self.since))
    }
}

pub(super) struct Aim<'a> {
    injector: &'a Injector<'a>,
    plan: &'a Plan,
    nodes: Targets,
    processes: Targets,
    /// The clients again, as targets of network faults.
    links: Targets,
    /// The time and the holder of the last fault. Simultaneous faults aim at the same holder.
    last: Option<(Duration, Option<Holder>)>,
}

impl<'a> Aim<'a> {
    pub(super) fn new(injector: &'a Injector<'a>, plan: &'a Plan) -> Self {
        Self {
            injector,
            plan,
            nodes: Targets::new(plan.nodes),
            processes: Targets::new(plan.clients),
            links: Targets::new(plan.clients),
            last: None,
        }
    }

    /// Waits for a long hold in its early part, which will probably need renewals throughout a
    /// split.
    pub(super) fn wait_for_long_hold(&self, executor: &Executor<'_>) {
        let ttl = self.plan.ttl;
        let early = ttl / 4..3 * ttl;
        executor.wait_until(2 * ttl, || {
            self.injector.clients.holders().iter().any(|holder| early.contains(&holder.age()))
        });
    }

    /// Extends a hold on one side of a split, so that a hold on the other side would overlap it.
    ///
    /// The split has slowed the acquire, so only a reported validity or the Redis traffic makes
    /// that safe.
    pub(super) fn extend_hold_in_split(&self, executor: &Executor<'_>) {
        if self.injector.clients.reports_validity() || self.plan.store.protocol == Protocol::Resp {
            let request = Prolongation { name: None, at_most: self.plan.ttl / 2 };
            executor.prolong_next_hold(&request, self.plan.ttl / 4);
        }
    }

    /// Returns the fault with its real target, and a note if that target holds or granted a lock.
    pub(super) fn redirect(
        &mut self,
        planned: &Injection,
        executor: &Executor<'_>,
    ) -> (Injection, Option<String>) {
        let holder = match self.last.take() {
            Some((at, holder)) if at == planned.after => holder,
            _ => self.find_holder(planned, executor),
        };

        let (target, is_hit, verb) = match planned.target {
            Target::Node(node) => {
                // The client of a split has already been cut off from the other nodes.
                let is_fixed = matches!(planned.figures, Figures::ReachedBy(_));
                let aimed_at = if is_fixed { None } else { holder.as_ref() };
                let (node, is_hit) = self.node(node, planned, aimed_at);
                (Target::Node(node), is_hit, "granted")
            }
            Target::Client(client) => {
                let (client, is_hit) = self.client(client, planned, holder.as_ref());
                (Target::Client(client), is_hit, "holds")
            }
            Target::Way { client, node } => {
                let (client, is_hit) = self.client(client, planned, holder.as_ref());
                (Target::Way { client, node: self.node(node, planned, holder.as_ref()).0 }, is_hit, "holds")
            }
        };

        let mut injection = Injection { target, ..planned.clone() };
        match &mut injection.figures {
            Figures::Reaches(nodes) => {
                // A holder can mistake a minority for a quorum only if those nodes have its key.
                for node in nodes {
                    (*node, _) = self.node(*node, planned, holder.as_ref());
                }
            }
            Figures::While(nodes) => {
                nodes.iter_mut().for_each(|node| *node = self.nodes.real[*node]);
            }
            Figures::ReachedBy(client) => *client = self.links.real[*client],
            _ => {}
        }

        let note = match &holder {
            Some(holder) if is_hit => Some(format!("{verb} {}", holder.name)),
            _ => None,
        };
        self.last = Some((planned.after, holder));
        (injection, note)
    }

    fn find_holder(&self, planned: &Injection, executor: &Executor<'_>) -> Option<Holder> {
        let is_failover = planned.kind == FaultKind::Promote && self.injector.clients.reports_holds();
        if is_failover {
            self.let_replicas_lag(planned.after);
            // A lock that the replicas have copied would keep the next client out, like the lost
            // one.
            executor.sleep(self.plan.ttl);
        }

        let is_wipe = is_failover || self.plan.scope == Scope::Majority && planned.kind.loses_data();
        // Waiting postpones the whole schedule, so only faults that are pointless without a holder
        // wait.
        let timeout = match Place::of(planned.kind) {
            _ if is_wipe => self.plan.ttl,
            Place::Client => self.plan.ttl / 8,
            Place::Network if matches!(planned.figures, Figures::Reaches(_)) => self.plan.ttl / 8,
            Place::Node | Place::Network => Duration::ZERO,
        };

        let started = Instant::now();
        let request = Prolongation { name: None, at_most: self.plan.ttl };
        // Other faults may have slowed the acquire, unless the scope is a majority. An extension is
        // unsafe then.
        if is_wipe
            && self.plan.scope == Scope::Majority
            && let Some(holder) = executor.prolong_next_hold(&request, timeout)
        {
            return Some(holder);
        }

        executor.wait_for(timeout.saturating_sub(started.elapsed()), || self.newest_holder(planned.after))
    }

    fn newest_holder(&self, now: Duration) -> Option<Holder> {
        let holders = self.injector.clients.holders().into_iter();
        let running = holders.filter(|holder| self.processes.is_idle(holder.client, now));
        running.max_by_key(|holder| holder.since)
    }

    /// Gives each healthy node a replica that has no current lock. The nodes of the next hold are
    /// not known yet.
    fn let_replicas_lag(&self, now: Duration) {
        let fleet = self.injector.fleet;
        thread::scope(|scope| {
            for node in (0..self.plan.nodes).filter(|&node| self.nodes.is_idle(node, now)) {
                // After an error the promotion starts a replica itself, and reports its own error.
                scope.spawn(move || drop(fleet.act(node, Action::Lag)));
            }
        });
    }

    fn client(&mut self, placeholder: usize, planned: &Injection, holder: Option<&Holder>) -> (usize, bool) {
        let is_process = Place::of(planned.kind) == Place::Client;
        let targets = if is_process { &mut self.processes } else { &mut self.links };
        let holding = holder.map(|holder| holder.client);

        targets.choose(placeholder, planned.after, planned.ends(), |client| holding == Some(client))
    }

    fn node(&mut self, placeholder: usize, planned: &Injection, holder: Option<&Holder>) -> (usize, bool) {
        let fleet = self.injector.fleet;

        let until = Limits::new(self.plan).away(planned).map_or(planned.ends(), |(_, span)| span.to);
        self.nodes.choose(placeholder, planned.after, until, |node| {
            holder.is_some_and(|holder| has_granted(fleet, node, holder))
        })
    }
}

fn has_granted(fleet: &dyn Fleet, node: usize, holder: &Holder) -> bool {
    // Listing keys is quick only on Redis servers of our own.
    if fleet.protocol() != Some(Protocol::Resp) || !fleet.can(Action::Kill) {
        return false;
    }

    fleet.lock_keys(node, "").is_ok_and(|keys| keys.iter().any(|key| key.contains(&holder.name)))
}

/// Maps placeholders to real nodes or clients. Times are those of the schedule.
struct Targets {
    real: Vec<usize>,
    /// The end of the effect of the last fault, for each real target.
    busy_until: Vec<Option<Duration>>,
}

impl Targets {
    fn new(count: usize) -> Self {
        Self { real: (0..count).collect(), busy_until: vec![None; count] }
    }

    fn is_idle(&self, target: usize, now: Duration) -> bool {
        self.busy_until.get(target).is_some_and(|until| *until < Some(now))
    }

    /// Returns the real target, and whether it is a preferred one.
    fn choose(
        &mut self,
        placeholder: usize,
        now: Duration,
        until: Duration,
        is_preferred: impl Fn(usize) -> bool,
    ) -> (usize, bool) {
        let mut found = None;
        if self.is_idle(self.real[placeholder], now) {
            let mut candidates = (placeholder..self.real.len()).chain(0..placeholder);
            found = candidates
                .find(|&other| self.is_idle(self.real[other], now) && is_preferred(self.real[other]));
        }

        self.real.swap(placeholder, found.unwrap_or(placeholder));
        let target = self.real[placeholder];
        self.busy_until[target] = self.busy_until[target].max(Some(until));
        (target, found.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_redirected_only_between_idle_targets() {
        let mut targets = Targets::new(3);
        let mut choose = |placeholder, now, preferred| {
            let now = Duration::from_secs(now);
            targets.choose(placeholder, now, now + Duration::from_secs(5), |target| target == preferred)
        };
        assert_eq!(choose(0, 1, 2), (2, true));
        assert_eq!(choose(2, 2, 2), (0, false), "the preferred target is busy");
        assert_eq!(choose(0, 3, 1), (2, false), "a third target would be affected at the same time");
        assert_eq!(choose(0, 9, 1), (1, true));
    }
}
