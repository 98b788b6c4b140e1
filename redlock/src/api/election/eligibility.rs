//! Whether a candidate may lead.

use std::sync::Arc;

use tokio::sync::watch;

use crate::api::supervision::StepDown;

/// Whether a candidate may lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Candidacy {
    /// The candidate may campaign and lead.
    Eligible,
    /// The candidate must step down, and its campaigns wait.
    Ineligible,
    /// The candidate has left the election, and cannot become eligible again.
    Retired,
}

#[derive(Debug, Clone, Copy)]
struct State {
    candidacy: Candidacy,
    /// How often the candidacy has changed.
    changes: u64,
}

/// The candidacy, which all clones of an election have in common. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Eligibility(Arc<watch::Sender<State>>);

impl Eligibility {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(State { candidacy: Candidacy::Eligible, changes: 0 })))
    }

    pub(super) fn get(&self) -> Candidacy {
        self.0.borrow().candidacy
    }

    /// The mandate for a term that begins now.
    pub(super) fn mandate(&self) -> Mandate {
        Mandate { eligibility: self.clone(), changes: self.0.borrow().changes }
    }

    /// Changes the candidacy and wakes its waiters, unless the candidate has retired.
    pub(super) fn set(&self, new: Candidacy) {
        self.0.send_if_modified(|current| {
            if current.candidacy == new || current.candidacy == Candidacy::Retired {
                return false;
            }

            *current = State { candidacy: new, changes: current.changes + 1 };
            true
        });
    }

    /// Waits until the candidacy satisfies the predicate `is`, and returns it. Cancel safe and
    /// level-triggered.
    pub(super) async fn until(&self, is: impl Fn(Candidacy) -> bool) -> Candidacy {
        let mut receiver = self.0.subscribe();
        loop {
            // Copy the value at once: a borrow held across the `await` would make campaigns not
            // `Send`.
            let candidacy = receiver.borrow_and_update().candidacy;
            if is(candidacy) {
                return candidacy;
            }

            // The channel cannot close while this sender exists.
            let _ = receiver.changed().await;
        }
    }

    /// Completes with `true` once the candidate may lead, or with `false` once it has retired.
    pub(super) async fn until_eligible(&self) -> bool {
        self.until(|candidacy| candidacy != Candidacy::Ineligible).await == Candidacy::Eligible
    }

    /// Completes once the candidate may not lead.
    pub(super) async fn until_not_eligible(&self) -> Candidacy {
        self.until(|candidacy| candidacy != Candidacy::Eligible).await
    }
}

/// The permission to lead for one term. It ends when the candidate becomes ineligible, and does not
/// come back, so the work and the library never disagree about a request to step down.
#[derive(Debug, Clone)]
pub(super) struct Mandate {
    eligibility: Eligibility,
    changes: u64,
}

impl Mandate {
    /// The request to step down, once the mandate has ended.
    pub(super) fn end(&self) -> Option<StepDown> {
        let state = *self.eligibility.0.borrow();
        match state.candidacy {
            Candidacy::Eligible if state.changes == self.changes => None,
            Candidacy::Eligible | Candidacy::Ineligible => Some(StepDown::Ineligible),
            Candidacy::Retired => Some(StepDown::Retired),
        }
    }
}
