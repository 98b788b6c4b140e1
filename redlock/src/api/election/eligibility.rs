//! Whether a candidate may lead.

use std::sync::Arc;

use tokio::sync::watch;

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

/// The candidacy, which all clones of an election have in common. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Eligibility(Arc<watch::Sender<Candidacy>>);

impl Eligibility {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(Candidacy::Eligible)))
    }

    pub(super) fn get(&self) -> Candidacy {
        *self.0.borrow()
    }

    /// Changes the candidacy and wakes its waiters, unless the candidate has retired.
    pub(super) fn set(&self, new: Candidacy) {
        self.0.send_if_modified(|current| {
            if *current == new || *current == Candidacy::Retired {
                return false;
            }

            *current = new;
            true
        });
    }

    /// Waits until the candidacy satisfies the predicate `is`, and returns it. Cancel safe and
    /// level-triggered.
    pub(super) async fn until(&self, is: impl Fn(Candidacy) -> bool) -> Candidacy {
        let mut receiver = self.0.subscribe();
        // Copy the value at once: a borrow held across the `await` would make campaigns not `Send`.
        let candidacy = receiver.wait_for(|candidacy| is(*candidacy)).await.map(|candidacy| *candidacy);
        match candidacy {
            Ok(candidacy) => candidacy,
            // The channel cannot close while this sender exists.
            Err(_) => std::future::pending().await,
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
