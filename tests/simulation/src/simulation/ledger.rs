//! Records and checks all events of a run.

use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redlock::env::Env;
use redlock::testing::virtual_env::VirtualEnv;

use super::event::Event;
use super::invariants::{self, Rule};
use super::journal;
use super::outcome::Violation;
use super::scene::Scene;
use super::situations::Record;

/// The checker of a run, shared by its nodes and clients.
pub(crate) struct Ledger {
    pub(crate) env: Arc<dyn Env>,
    state: Mutex<State>,
}

pub(crate) struct State {
    pub(crate) scene: Scene,
    pub(crate) record: Record,
    pub(crate) acquired: u64,
    /// A hash of everything that happened.
    pub(crate) trace: DefaultHasher,
    /// One line for each event, if the run is a replay.
    pub(crate) journal: Option<String>,
    /// Events after the first violation are not judged: their faults mostly follow from it.
    pub(crate) violations: Vec<Violation>,
    before: Vec<(&'static str, Rule)>,
    behind: Vec<(&'static str, Rule)>,
}

impl Ledger {
    pub(crate) fn new(sim: &VirtualEnv, scene: Scene) -> Arc<Self> {
        let state = Mutex::new(State {
            scene,
            record: Record::default(),
            acquired: 0,
            trace: DefaultHasher::default(),
            journal: None,
            violations: Vec::new(),
            before: invariants::before(),
            behind: invariants::behind(),
        });
        Arc::new(Self { env: sim.env(), state })
    }

    pub(crate) fn now(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.scene.now = self.env.now();
        state
    }

    pub(crate) fn tell(&self, event: &Event<'_>) {
        self.now().tell(event);
    }

    /// Counts a situation that is no event.
    pub(crate) fn count(&self, situation: &'static str) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).record.count(situation);
    }

    pub(crate) fn violate(&self, invariant: &'static str, what: String) {
        self.now().violate(invariant, what);
    }
}

impl State {
    pub(crate) fn tell(&mut self, event: &Event<'_>) {
        if !self.violations.is_empty() {
            return self.scene.take_in(event);
        }
        if let Some(journal) = &mut self.journal
            && let Some(line) = journal::describe(&self.scene, event)
        {
            let seconds = self.scene.now.saturating_since(VirtualEnv::START).as_secs_f64();
            // Writing to a string cannot fail.
            let _ = writeln!(journal, "{seconds:8.4}  {line}");
        }
        self.scene.now.hash(&mut self.trace);
        event.trace(&mut self.trace);
        self.acquired += u64::from(matches!(event, Event::Acquired { .. }));
        self.scene.measure_load(event);
        self.record.see(&self.scene, event);
        let mut wrong = judge(&mut self.before, &self.scene, event);
        self.scene.take_in(event);
        wrong.extend(judge(&mut self.behind, &self.scene, event));
        wrong.into_iter().for_each(|(rule, what)| self.violate(rule, what));
    }

    pub(crate) fn violate(&mut self, invariant: &'static str, what: String) {
        let at: Duration = self.scene.now.saturating_since(VirtualEnv::START);
        self.violations.push(Violation { invariant, at, what });
    }
}

fn judge(
    rules: &mut [(&'static str, Rule)],
    scene: &Scene,
    event: &Event<'_>,
) -> Vec<(&'static str, String)> {
    rules.iter_mut().filter_map(|(name, rule)| Some((*name, rule(scene, event).err()?))).collect()
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").finish_non_exhaustive()
    }
}
