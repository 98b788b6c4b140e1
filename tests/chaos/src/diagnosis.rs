//! Explains violations from the Redis traffic. Nothing here is specific to one lock library.
//!
//! The `log` records the recent commands and replies of each client. A `trace` adds their meaning for a lock, and
//! the holds and faults of the history. The modules of `cause` state only what the trace shows, or nothing.

mod attempt;
mod blocked;
mod cause;
mod explanation;
mod keys;
mod log;
mod operation;
mod ownership;
mod redact;
mod replay;
mod script;
mod timeline;
mod trace;
mod transcript;

pub use explanation::{ActiveFault, BlockingKey, Cause, CauseKind, Explanation, NodeReply, Script, Step};

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redlock_testkit::network::{Message, Network};

use crate::history::{History, HoldId, IdleState};
use crate::oracle::{Rule, Verdict, Violation};
use log::Log;
use operation::Effect;
use redact::Redactor;
use timeline::Timeline;
use trace::{Status, Trace};

/// The number of violations of each rule that get an explanation.
const MAX_EXPLAINED: usize = 10;
/// The memory for the traffic of all clients, in bytes.
const CAPACITY: usize = 96 << 20;

/// The explanations of a verdict, by the index of their violation.
pub type Explanations = BTreeMap<usize, Explanation>;

/// The first cause of each kind, with the index of its violation. The most frequent kind comes first.
pub fn main_causes(explanations: &Explanations) -> Vec<(usize, &Cause)> {
    let causes = || explanations.iter().filter_map(|(&index, one)| Some((index, one.cause.as_ref()?)));
    let of_kind = |kind| causes().filter(move |(_, cause)| cause.kind == kind);
    let mut first: Vec<_> = causes().filter(|&one| of_kind(one.1.kind).next() == Some(one)).collect();
    first.sort_by_key(|(_, cause)| Reverse(of_kind(cause.kind).count()));
    first
}

/// Identifies a violation across the verdicts of a growing history.
type ViolationId = (Rule, u64, Vec<(usize, HoldId)>, Option<String>);

/// Records the traffic of a run, and explains its violations.
pub struct Diagnosis {
    log: Arc<Mutex<Log>>,
    redactor: Redactor,
    saved: Mutex<BTreeMap<ViolationId, Explanation>>,
}

impl Diagnosis {
    /// The passwords in `urls` are masked wherever they appear.
    pub fn new(clients: usize, urls: &[String]) -> Self {
        Self::with_capacity(clients, urls, CAPACITY)
    }

    /// Keeps about `capacity` bytes of traffic.
    pub fn with_capacity(clients: usize, urls: &[String], capacity: usize) -> Self {
        let log = Arc::new(Mutex::new(Log::new(clients, capacity)));
        Self { log, redactor: Redactor::new(urls), saved: Mutex::default() }
    }

    pub fn observe(&self, network: &Network) {
        let log = Arc::clone(&self.log);
        network.observe(move |message| {
            locked(&log).record(message);
            None
        });
    }

    pub fn record(&self, message: &Message) {
        locked(&self.log).record(message);
    }

    /// Whether the log will soon drop traffic that [`save`](Self::save) has not seen.
    pub fn needs_saving(&self) -> bool {
        locked(&self.log).is_turning_over()
    }

    /// Explains the new violations of an unfinished run, while their traffic and their keys still exist.
    pub fn save(&self, history: &History, verdict: &Verdict, urls: &[String]) {
        locked(&self.log).mark_read();
        let mut saved = locked(&self.saved);
        let new: Vec<_> = selected(verdict).filter(|(_, one)| !saved.contains_key(&id(one))).collect();
        saved.retain(|saved, _| selected(verdict).any(|(_, one)| id(one) == *saved));
        if new.is_empty() {
            return;
        }
        let snapshot = locked(&self.log).snapshot();
        let trace = Trace::new(&snapshot, Timeline::new(history));
        saved.extend(new.into_iter().map(|(_, one)| (id(one), self.explain_one(&trace, one, urls))));
    }

    /// The exclusive holds that extended or overwrote the key of another client, each with the time of that write.
    pub fn foreign_renewals(&self, history: &History) -> Vec<(HoldId, u64)> {
        let snapshot = locked(&self.log).snapshot();
        let trace = Trace::new(&snapshot, Timeline::new(history));
        let find = |hold: &timeline::Hold<'_>| {
            let write = trace.between(hold.entered, hold.ended).iter().find(|one| {
                (one.client, one.status) == (hold.client, Status::Applied)
                    && one.owner.is_some_and(|owner| owner != hold.client)
                    && matches!(one.operation.effect, Effect::Expire(_) | Effect::Overwrite(_))
                    && trace.lock_key(hold) == Some(one.key())
            })?;
            // Holders may overwrite each other's data in a key that only looks like the lock.
            let grants = attempt::Acquisition::find(&trace, *hold, write.key()).grants;
            matches!(grants.first()?.operation.effect, Effect::Create(_)).then(|| (hold.id, write.executed()))
        };
        trace.timeline.holds.iter().filter(|hold| !hold.is_shared).filter_map(find).collect()
    }

    /// The locks among `names` that clients have kept requesting since a time, and whose keys are on the nodes at `urls`.
    pub(crate) fn blocked_locks(
        &self,
        history: &History,
        names: &BTreeSet<&str>,
        since: u64,
        urls: &[String],
    ) -> BTreeMap<String, IdleState> {
        let snapshot = locked(&self.log).snapshot();
        blocked::find(&Trace::new(&snapshot, Timeline::new(history)), names, since, urls)
    }

    /// Explains the first violations of each rule. The blocking keys are read from the nodes at `urls`.
    pub fn explain(&self, history: &History, verdict: &Verdict, urls: &[String]) -> Explanations {
        if verdict.is_good() {
            return Explanations::new();
        }
        let snapshot = locked(&self.log).snapshot();
        let (trace, saved) = (Trace::new(&snapshot, Timeline::new(history)), locked(&self.saved));
        let explain = |violation: &Violation| match saved.get(&id(violation)) {
            Some(saved) if violation.rule == Rule::Liveness => saved.clone(),
            // The log now has the commands after the violation, but it may have dropped earlier ones.
            Some(saved) => Some(self.explain_one(&trace, violation, urls))
                .filter(|new| new.cause.is_some() || trace.is_complete_since(0))
                .unwrap_or_else(|| saved.clone()),
            None => self.explain_one(&trace, violation, urls),
        };
        selected(verdict).map(|(index, violation)| (index, explain(violation))).collect()
    }

    fn explain_one(&self, trace: &Trace<'_>, violation: &Violation, urls: &[String]) -> Explanation {
        let of_lock = violation.blocked_lock.as_ref().map(|name| trace.of_lock(name));
        let trace = of_lock.as_ref().unwrap_or(trace);
        let is_stuck = violation.rule == Rule::Liveness && violation.holds.is_empty();
        let keys = if is_stuck { keys::inspect(trace, urls) } else { Vec::new() };
        let holds = trace.timeline.holds_of(violation);
        let finding = cause::find(trace, violation, &holds, &keys);
        let (steps, scripts) = transcript::build(trace, violation, &holds, &finding.evidence);
        let mut explanation = Explanation {
            cause: finding.cause,
            notes: finding.notes,
            faults: trace.timeline.faults_at(violation, &holds),
            blocking_keys: keys.iter().map(keys::Key::summary).collect(),
            steps,
            scripts,
        };
        self.redactor.clean(&mut explanation);
        explanation
    }
}

fn selected(verdict: &Verdict) -> impl Iterator<Item = (usize, &Violation)> {
    verdict.rules.iter().flat_map(|result| {
        let all = verdict.violations.iter().enumerate();
        all.filter(|(_, violation)| violation.rule == result.rule).take(MAX_EXPLAINED)
    })
}

fn id(violation: &Violation) -> ViolationId {
    (violation.rule, violation.span.0, violation.holds.clone(), violation.blocked_lock.clone())
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
