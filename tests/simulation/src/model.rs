//! The protocol as a model whose every state is visited.
//!
//! A few clients want one name on three nodes. Within a [`Bound`] every order of events is tried: requests are late, overtake
//! each other or are lost, replies are lost after their effect, clients stand still between their steps, give up and release
//! late, nodes forget everything. Holders hand over, processes shut down, operators revoke, and readers share. What must hold in every state, and what must be possible in some, is in `property.rs`. Without a
//! safeguard a counterexample comes up, a shortest one.
//!
//! The clients are the library's own state machine ([`Lease`](redlock::testing::lease::Lease)). The nodes are written down here, by
//! hand.
//!
//! What is simplified, and so not shown:
//! - Time comes in ticks that are the same for all. Nodes' clocks are as fast as the drift allows; one tick is the drift. Clocks
//!   that are set, and the guard over them, are left out: so are hints and `fence_clamp`. Counters only count.
//! - Counters never expire.
//! - Deadlines are exact: the client's estimate of a node's time is not modelled.
//! - A node is judged and marked by whoever sees it, in one step. A restart is the same as a flush here. What was sent to an earlier
//!   memory is carried out by a later one if its rules allow it, which only adds behaviour.
//! - With tokens, a majority does not forget at once without a renewal between: there the order rests on clocks. Without tokens
//!   any nodes may forget at any time. The ceilings of the others are read when the quarantine is over; **read before, they would
//!   miss the token of a round that counts a vote of the lost memory**, and tokens would repeat.
//! - A release goes to each node once, and arrives at any time or never. That it is repeated until nothing is left is shown by the
//!   properties of the session.
//! - Delivery and hand-over are one step each, except in bounds with `lifecycle`.
//! - Minimum hold times, takeover delays and renewal limits are left to the machine's unit tests.
//! - A tombstone replaces a writer's key, and lasts only as long as that key would have.
//! - No key is deleted by itself, which the protocol's assumptions exclude.
//! - The node set does not change.

mod bound;
mod node;
mod property;
mod state;
mod step;
mod symmetry;

use std::fmt;
use std::time::{Duration, Instant};

use redlock::Protections;
use stateright::{Checker, HasDiscoveries, Model, Property};

pub use bound::{BOUNDS, Bound};

use state::State;
use step::Step;

/// The model that is checked: a bound, and the safeguards that are on.
#[derive(Debug, Clone)]
struct Protocol {
    bound: Bound,
    on: Protections,
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::begin(&self.bound)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        state.steps(&self.bound, &self.on, steps);
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        Some(state.after(step, &self.bound, &self.on))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        property::properties(self)
    }
}

/// What came of a check.
#[derive(Debug, Clone)]
pub struct Report {
    /// The bound within which every state was visited, unless a violation ended the search.
    pub bound: Bound,
    pub steps: usize,
    /// States that were found, up to the names of nodes and clients.
    pub states: usize,
    pub depth: usize,
    pub elapsed: Duration,
    /// What must not happen and did, by the fewest steps.
    pub violated: Option<Violation>,
    /// What must be possible and was found.
    pub reached: Vec<&'static str>,
    /// What must be possible and was not found. The search ends with a violation, so that this tells nothing then.
    pub missed: Vec<&'static str>,
}

/// How something came about that must not happen.
#[derive(Debug, Clone)]
pub struct Violation {
    pub property: &'static str,
    /// Who did what and when, a line a step.
    pub steps: Vec<String>,
}

impl Report {
    /// Whether nothing can happen that must not, and everything that must be possible is.
    pub fn is_good(&self) -> bool {
        self.violated.is_none() && self.missed.is_empty()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bound, states, steps, depth, elapsed, .. } = self;
        write!(f, "{:<18} {states} states, {steps} steps, depth {depth}, {elapsed:.1?}: ", bound.name)?;
        match &self.violated {
            Some(violation) => {
                write!(f, "BAD: {}", violation.property)?;
                violation.steps.iter().try_for_each(|step| write!(f, "\n    {step}"))
            }
            None if self.missed.is_empty() => f.write_str("good"),
            None => write!(f, "BAD: never reached: {}", self.missed.join(", ")),
        }
    }
}

/// Visits every state within a bound, or as many as it takes to find a violation.
pub fn check(bound: Bound, on: Protections) -> Report {
    let model = Protocol { bound, on };
    let began = Instant::now();
    // One thread: the first violation that is found is then one with the fewest steps, and every run is the same.
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let elapsed = began.elapsed();

    let mut report = Report {
        bound,
        steps: checker.state_count(),
        states: checker.unique_state_count(),
        depth: checker.max_depth(),
        elapsed,
        violated: None,
        reached: Vec::new(),
        missed: Vec::new(),
    };
    let mut found = checker.discoveries();
    for property in checker.model().properties() {
        let path = found.remove(property.name);
        match (property.expectation, path) {
            (stateright::Expectation::Sometimes, Some(_)) => report.reached.push(property.name),
            (stateright::Expectation::Sometimes, None) => report.missed.push(property.name),
            (_, None) => {}
            (_, Some(path)) => {
                let steps = path.into_actions().iter().map(|step| format!("{step:?}")).collect::<Vec<_>>();
                let shorter = report.violated.as_ref().is_none_or(|other| steps.len() < other.steps.len());
                if shorter {
                    report.violated = Some(Violation { property: property.name, steps });
                }
            }
        }
    }
    report
}
