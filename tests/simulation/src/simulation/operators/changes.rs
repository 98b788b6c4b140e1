//! Changes of the node set: one operator follows the messages of the command, and a rival ignores
//! them.

use std::time::Duration;

use futures::future::join;
use redlock::NodeSetError;

use super::Procedure;
use super::command::{Limit, Step};
use crate::simulation::sets::{Change, List};
use crate::simulation::workload::Feature;
use crate::simulation::world::World;

/// More attempts than any course of faults takes.
const MAX_ATTEMPTS: usize = 200;
/// Longer than any step takes.
const PATIENCE: Duration = Duration::from_secs(20);

impl World {
    pub(super) async fn change_sets(&self) {
        if self.setting.has_procedure(Procedure::ChangeSet) && self.setting.has(Feature::OncePer) {
            self.start_rare_job().await;
        }
        while self.setting.has_procedure(Procedure::ChangeSet) {
            self.sim.sleep(self.millis(800)).await;
            let change = match self.unfinished_change() {
                Some(change) => change,
                None => {
                    if self.setting.has_procedure(Procedure::Rival) && self.below(4) > 0 {
                        // The rival leaves a plan on some nodes.
                        let limit = Limit::Writes(1 + self.below(2));
                        self.command(&self.draw_change(self.latest_list()), Step::Open, limit).await;
                    }
                    let list = self.latest_list();
                    let open = self.open_change(self.draw_change(list.clone()));
                    let race = async {
                        if self.setting.has_procedure(Procedure::Rival) && self.dice().coin() {
                            self.interfere(self.draw_change(list), Step::Open).await;
                        }
                    };
                    let Some(change) = join(open, race).await.0 else { return };
                    change
                }
            };
            let forgotten = self.dice().coin().then(|| self.any_client());
            for client in (0..self.clients.len()).filter(|&client| Some(client) != forgotten) {
                self.sim.sleep(self.millis(100)).await;
                self.reconfigure(client);
            }
            // Any time may pass between the steps.
            self.sim.sleep(self.millis(self.dice().one_of(&[300, 300, 2_000, 8_000]))).await;
            self.finish_set(&change).await;
            self.copy_periods(&change).await;
        }
    }

    /// The rival: repeats steps of any change so far, and begins others from any list so far.
    pub(super) async fn compete(&self) {
        while self.setting.has_procedure(Procedure::Rival) {
            self.sim.sleep(self.millis(1_500)).await;
            let (list, repeated) = {
                let sets = &self.ledger.now().scene.sets;
                let number = sets.changes.len().saturating_sub(self.dice().one_of(&[0, 1, 1, 2]));
                (sets.issued[number].clone(), sets.changes.get(number).cloned())
            };
            let change = repeated.filter(|_| self.dice().coin()).unwrap_or_else(|| self.draw_change(list));
            self.interfere(change, self.dice().one_of(&[Step::Open, Step::Open, Step::Finish])).await;
        }
    }

    /// Runs one step, which is often interrupted.
    async fn interfere(&self, change: Change, step: Step) {
        let limit = if self.dice().coin() { self.draw_interruption() } else { Limit::Time(PATIENCE) };
        self.command(&change, step, limit).await;
    }

    /// Mostly between two of the first writes.
    fn draw_interruption(&self) -> Limit {
        match self.dice().one_of(&[0, 2, 4, 16]) {
            0 => Limit::Time(self.millis(2_000)),
            most => Limit::Writes(1 + self.below(most)),
        }
    }

    fn draw_change(&self, from: List) -> Change {
        let may_shrink = from.addresses.len() > self.setting.fewest_nodes();
        let addresses = 0..self.setting.nodes + self.setting.spare;
        let addresses: Vec<_> = addresses.filter(|one| may_shrink || !from.addresses.contains(one)).collect();
        Change { address: self.dice().one_of(&addresses), from }
    }

    pub(crate) fn latest_list(&self) -> List {
        self.ledger.now().scene.sets.latest().clone()
    }

    fn unfinished_change(&self) -> Option<Change> {
        let sets = &self.ledger.now().scene.sets;
        sets.changes.get(sets.finished).cloned()
    }

    /// Gives a client the latest list. It restarts as soon as its calls have ended.
    pub(crate) fn reconfigure(&self, client: usize) {
        let sets = &mut self.ledger.now().scene.sets;
        sets.configured[client] = sets.latest().clone();
    }

    /// Adds an address to the latest list or removes it, up to the point where clients may use the
    /// new list.
    pub(crate) async fn open_set(&self, address: usize) -> Option<Change> {
        self.open_change(Change { from: self.latest_list(), address }).await
    }

    /// Returns the change that was opened, which may be the rival's.
    async fn open_change(&self, mut change: Change) -> Option<Change> {
        for _ in 0..MAX_ATTEMPTS {
            if let Some(opened) = self.ledger.now().scene.sets.changes.get(change.from.number) {
                return Some(opened.clone());
            }
            match self.attempt(&change, Step::Open).await {
                Some(Ok(())) | None => {}
                Some(Err(NodeSetError::Unfinished { .. })) if change.from.number > 0 => {
                    let previous = self.ledger.now().scene.sets.changes[change.from.number - 1].clone();
                    self.attempt(&previous, Step::Finish).await;
                }
                Some(Err(error)) => match self.other_plan(&change) {
                    Some(other) if is_conflict(&error) => {
                        let may_abandon = self.below(4) > 0;
                        if !may_abandon || !matches!(self.attempt(&change, Step::Abandon).await, Some(Ok(())))
                        {
                            change = other;
                        }
                    }
                    _ => self.wait_after(&change, &error).await?,
                },
            }
        }
        self.ledger.violate("node sets", format!("the change from {change} cannot be opened"));
        None
    }

    /// Another change that was tried from the same list.
    fn other_plan(&self, change: &Change) -> Option<Change> {
        let sets = &self.ledger.now().scene.sets;
        let others: Vec<_> = sets.proposed_from(&change.from).filter(|other| *other != change).collect();
        (!others.is_empty()).then(|| self.dice().one_of(&others).clone())
    }

    /// Shuts out the clients of the old set, and puts the new one in force.
    pub(crate) async fn finish_set(&self, change: &Change) {
        for _ in 0..MAX_ATTEMPTS {
            match self.attempt(change, Step::Finish).await {
                None => {}
                Some(Ok(())) => return,
                // Nodes have forgotten that they were opened.
                Some(Err(NodeSetError::NotOpen)) => drop(self.attempt(change, Step::Open).await),
                // The rival has finished this change, and opened the next.
                Some(Err(NodeSetError::OtherSet { found, to, .. })) if found > to => {
                    let sets = &mut self.ledger.now().scene.sets;
                    sets.finished = sets.finished.max(change.to().number);
                    return;
                }
                Some(Err(error)) => {
                    let Some(()) = self.wait_after(change, &error).await else { return };
                }
            }
        }
        self.ledger.violate("node sets", format!("the change from {change} cannot be finished"));
    }

    /// Finishes every change that has left a marker, and repeats the last step for nodes that
    /// missed it.
    pub(crate) async fn complete_changes(&self) {
        while let Some(change) = self.unfinished_change() {
            self.finish_set(&change).await;
            if !self.ledger.now().violations.is_empty() {
                return;
            }
        }
        let (begun, last) = {
            let scene = &self.ledger.now().scene;
            let latest = scene.sets.latest();
            let begun = scene.sets.proposed_from(latest).next().filter(|_| scene.has_later_marker(latest));
            (begun.cloned(), scene.sets.changes.last().cloned())
        };
        let change = match begun {
            Some(change) => self.open_change(change).await,
            None => last,
        };
        if let Some(change) = change {
            self.finish_set(&change).await;
        }
    }

    /// Runs one step, which is sometimes interrupted while faults last.
    async fn attempt(&self, change: &Change, step: Step) -> Option<Result<(), NodeSetError>> {
        let is_interrupted = !self.is_calm() && self.below(4) == 0;
        let limit = if is_interrupted { self.draw_interruption() } else { Limit::Time(PATIENCE) };
        self.command(change, step, limit).await
    }

    /// Pauses after an error that passes. Any other error is a violation.
    async fn wait_after(&self, change: &Change, error: &NodeSetError) -> Option<()> {
        match error {
            NodeSetError::TooFew { .. } | NodeSetError::StillServing { .. } | NodeSetError::Unused => {
                self.sim.sleep(Duration::from_millis(200)).await;
                Some(())
            }
            // The error advises to repeat the step when the lock has ended.
            NodeSetError::LongLock { remaining, .. } => {
                self.sim.sleep(*remaining).await;
                Some(())
            }
            _ => {
                self.ledger.violate("node sets", format!("the change from {change} is refused: {error}"));
                None
            }
        }
    }
}

fn is_conflict(error: &NodeSetError) -> bool {
    matches!(error, NodeSetError::OtherPlan { .. } | NodeSetError::OtherChange { .. })
}
