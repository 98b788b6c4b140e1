//! Explains violations from the Redis traffic. Nothing here is specific to one lock library.
//!
//! The `log` records the recent commands and replies of each client. A `trace` adds their meaning
//! for a lock, and the holds and faults of the history. The modules of `cause` state only what the
//! trace shows, or nothing.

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
use attempt::Acquisition;
use log::Log;
use operation::Effect;
use redact::Redactor;
use timeline::{Hold, Timeline};
use trace::{Access, Status, Trace};

/// The number of violations of each rule that get an explanation.
const MAX_EXPLAINED: usize = 10;
/// The memory for the traffic of all clients, in bytes.
const CAPACITY: usize = 96 << 20;

/// The explanations of a verdict, by the index of their violation.
pub type Explanations = BTreeMap<usize, Explanation>;

/// The first cause of each kind, with the index of its violation. The most frequent kind comes
/// first.
pub fn main_causes(explanations: &Explanations) -> Vec<(usize, &Cause)> {
    let mut first_causes = Vec::new();
    let mut counts: BTreeMap<CauseKind, usize> = BTreeMap::new();

    for (&index, explanation) in explanations {
        let Some(cause) = &explanation.cause else { continue };

        if !counts.contains_key(&cause.kind) {
            first_causes.push((index, cause));
        }
        *counts.entry(cause.kind).or_default() += 1;
    }

    first_causes.sort_by_key(|(_, cause)| Reverse(counts[&cause.kind]));
    first_causes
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

    /// Explains the new violations of an unfinished run, while their traffic and their keys still
    /// exist.
    pub fn save(&self, history: &History, verdict: &Verdict, urls: &[String]) {
        locked(&self.log).mark_read();

        // Later events can withdraw a violation, or push it out of the first ones of its rule.
        let mut violations = selected(verdict);
        let mut saved = locked(&self.saved);
        saved.retain(|saved_id, _| violations.values().any(|violation| id(violation) == *saved_id));

        violations.retain(|_, violation| !saved.contains_key(&id(violation)));
        if violations.is_empty() {
            return;
        }

        let snapshot = locked(&self.log).snapshot();
        let trace = Trace::new(&snapshot, Timeline::new(history));
        for violation in violations.into_values() {
            saved.insert(id(violation), self.explain_violation(&trace, violation, urls));
        }
    }

    /// The exclusive holds that extended or overwrote the key of another client, each with the time
    /// of that write.
    pub fn foreign_renewals(&self, history: &History) -> Vec<(HoldId, u64)> {
        let snapshot = locked(&self.log).snapshot();
        let trace = Trace::new(&snapshot, Timeline::new(history));

        let mut renewals = Vec::new();
        for hold in trace.timeline.holds.iter().filter(|hold| !hold.is_shared) {
            if let Some(write) = foreign_renewal(&trace, hold) {
                renewals.push((hold.id, write.executed()));
            }
        }

        renewals
    }

    /// The locks among `names` that clients have kept requesting since a time, and whose keys are
    /// on the nodes at `urls`.
    pub(crate) fn blocked_locks(
        &self,
        history: &History,
        names: &BTreeSet<&str>,
        since: u64,
        urls: &[String],
    ) -> BTreeMap<String, IdleState> {
        let snapshot = locked(&self.log).snapshot();
        let trace = Trace::new(&snapshot, Timeline::new(history));

        blocked::find(&trace, names, since, urls)
    }

    /// Explains the first violations of each rule. The blocking keys are read from the nodes at
    /// `urls`.
    pub fn explain(&self, history: &History, verdict: &Verdict, urls: &[String]) -> Explanations {
        if verdict.is_good() {
            return Explanations::new();
        }

        let snapshot = locked(&self.log).snapshot();
        let trace = Trace::new(&snapshot, Timeline::new(history));
        let saved = locked(&self.saved);

        let mut explanations = Explanations::new();
        for (index, violation) in selected(verdict) {
            let explanation = match saved.get(&id(violation)) {
                Some(saved) => self.explain_again(&trace, violation, saved, urls),
                None => self.explain_violation(&trace, violation, urls),
            };
            explanations.insert(index, explanation);
        }

        explanations
    }

    /// Returns a new explanation, unless the `saved` one had better evidence.
    fn explain_again(
        &self,
        trace: &Trace<'_>,
        violation: &Violation,
        saved: &Explanation,
        urls: &[String],
    ) -> Explanation {
        // The blocking keys may be gone by now.
        if violation.rule == Rule::Liveness {
            return saved.clone();
        }

        // The log now has the commands after the violation, but it may have dropped earlier ones.
        let explanation = self.explain_violation(trace, violation, urls);
        if explanation.cause.is_none() && !trace.is_complete_since(0) {
            return saved.clone();
        }

        explanation
    }

    fn explain_violation(&self, trace: &Trace<'_>, violation: &Violation, urls: &[String]) -> Explanation {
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
            blocking_keys: keys.iter().map(keys::StoredKey::summary).collect(),
            steps,
            scripts,
        };

        self.redactor.clean(&mut explanation);
        explanation
    }
}

/// The first write with which a hold extended or overwrote the lock of another client.
fn foreign_renewal<'t>(trace: &'t Trace<'t>, hold: &Hold<'t>) -> Option<&'t Access<'t>> {
    let write = trace
        .sent_by(hold.client, hold.entered, hold.ended)
        .find(|access| renews_foreign_key(access) && trace.lock_key(hold) == Some(access.key()))?;

    // Holders may overwrite each other's data in a key that only looks like the lock.
    let acquisition = Acquisition::find(trace, *hold, write.key());
    let grant = acquisition.grants.first()?;
    if !matches!(grant.operation.effect, Effect::Create(_)) {
        return None;
    }

    Some(write)
}

fn renews_foreign_key(access: &Access<'_>) -> bool {
    let renews = matches!(access.operation.effect, Effect::Expire(_) | Effect::Overwrite(_));
    let is_foreign = access.owner.is_some_and(|owner| owner != access.client);

    renews && is_foreign && access.status == Status::Applied
}

/// The violations that get an explanation, by their index.
fn selected(verdict: &Verdict) -> BTreeMap<usize, &Violation> {
    let mut selected = BTreeMap::new();

    for result in &verdict.rules {
        let violations = verdict.violations.iter().enumerate();
        let of_rule = violations.filter(|(_, violation)| violation.rule == result.rule);
        selected.extend(of_rule.take(MAX_EXPLAINED));
    }

    selected
}

fn id(violation: &Violation) -> ViolationId {
    (violation.rule, violation.span.0, violation.holds.clone(), violation.blocked_lock.clone())
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
