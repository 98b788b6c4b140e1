//! A model of the protocol for exhaustive checking.
//!
//! A few clients want one name on three nodes. Within a [`Bound`] every order of events is tried:
//! requests are late, reordered or lost, replies are lost after their effect, clients pause between
//! steps, give up and release late, and nodes lose their data. Holders hand over, processes shut
//! down, operators revoke, and readers share. `property.rs` has the invariants, and the states that
//! must be reachable. Without a safeguard, the checker finds a shortest counterexample.
//!
//! The clients are the library's own state machine ([`Lease`](redlock::testing::lease::Lease)). The
//! nodes are modelled here.
//!
//! The model simplifies these aspects, so it proves nothing about them:
//! - Time advances in global ticks. Node clocks run as fast as the drift allows, and the drift is
//!   one tick. Clock steps, the clock checks, hints and `fence_clamp` are left out. Counters only
//!   count up.
//! - Counters never expire.
//! - Deadlines are exact: the client's estimate of a node's time is not modelled.
//! - A client validates and marks a node in one step. A restart equals a flush. A request for an
//!   earlier incarnation runs on a later one if its rules allow it, which only adds behaviour.
//! - With tokens, a majority never loses its data without a renewal in between, because token order
//!   would then rest on clocks. Without tokens, any node may lose its data at any time. The other
//!   nodes' highest counters are read after the quarantine. **An earlier read would miss the token
//!   of a round with a vote from before the data loss**, and tokens would repeat.
//! - A release goes to each node once, and arrives at any time or never. The property tests of the
//!   session show that it is repeated until nothing is left.
//! - Delivery and handoff are one step each, except in bounds with `lifecycle`. Only these set
//!   leases aside.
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

/// The result of a check.
#[derive(Debug, Clone)]
pub struct Report {
    /// The bound within which every state was visited, unless a violation ended the search.
    pub bound: Bound,
    pub steps: usize,
    /// The number of states found, ignoring permutations of nodes and clients.
    pub states: usize,
    pub depth: usize,
    pub elapsed: Duration,
    /// The violation with the fewest steps.
    pub violated: Option<Violation>,
    /// The reachability properties that were satisfied.
    pub reached: Vec<&'static str>,
    /// The reachability properties that were not. Meaningless after a violation, which ends the
    /// search.
    pub missed: Vec<&'static str>,
}

/// A counterexample.
#[derive(Debug, Clone)]
pub struct Violation {
    pub property: &'static str,
    /// One line for each step, with its actor and time.
    pub steps: Vec<String>,
}

impl Report {
    /// Whether all invariants hold, and all required states are reachable.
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
    // One thread: the first violation that is found is then one with the fewest steps, and every
    // run is the same.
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
