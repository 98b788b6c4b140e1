//! Waits until a candidate may lead and has acquired the lock, and records why a campaign has
//! failed.

use std::time::Duration;

use futures::future::BoxFuture;

use super::eligibility::Candidacy;
use super::pause::CAMPAIGN_PAUSE;
use super::win::Announce;
use super::{CampaignError, Election, Leadership};
#[cfg(doc)]
use crate::Lock;
use crate::telemetry::CampaignFailure;
use crate::{AcquireError, LockGuard};

/// If a campaign has waited this long without failing, the nodes are assumed to accept the
/// candidate again. A refusal would have arrived by then, even on a new connection.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);

impl Election {
    /// Acquires the lock once the others have had their turn. Clears any earlier refusal if the
    /// call is still waiting after [`REFUSAL_TIMEOUT`]. If the nodes still refused this candidate,
    /// it would have failed by then.
    async fn acquire(&self, waited: Duration) -> Result<LockGuard, AcquireError> {
        let paused = self.let_others_win_within_limit().await;
        let lock = self.ranked_lock().having_waited(waited.saturating_add(paused));
        let mut acquiring = std::pin::pin!(lock.acquire());

        if self.shared.refusal().is_some() {
            let env = self.locks.env();
            tokio::select! {
                biased;
                result = &mut acquiring => return result,
                () = env.sleep_until(env.now().saturating_add(REFUSAL_TIMEOUT)) => *self.shared.refusal() = None,
            }
        }

        acquiring.await
    }

    /// Waits until this candidate leads. There is no time limit unless
    /// [`wait_at_most`](Election::wait_at_most) sets one.
    ///
    /// After a term of this candidate, the campaign first gives the others their turn: it waits
    /// until the term's keys are gone, and then pauses for 50 to 100 ms. If the keys were not
    /// released at once, or the work has stalled, it pauses ten times as long. This takes at most
    /// half of a wait limit.
    ///
    /// Validity and eligibility are checked last, so a leadership that has already ended is never
    /// returned.
    ///
    /// Cancel safe: a dropped future leaves nothing behind. A leadership that it may have won is
    /// resigned in the background.
    ///
    /// # Errors
    /// * [`CampaignError::Acquire`] for the same reasons as [`Lock::acquire`].
    /// * [`CampaignError::NoFencing`] if fencing is disabled.
    /// * [`CampaignError::Retired`] after [`retire`](Election::retire).
    pub fn campaign(&self) -> impl Future<Output = Result<Leadership, CampaignError>> + Send + use<> {
        let election = self.clone();
        async move { election.win(Announce::First).await }
    }

    /// As [`campaign`](Election::campaign), with a choice of when the win is announced.
    fn win(&self, announce: Announce) -> BoxFuture<'_, Result<Leadership, CampaignError>> {
        Box::pin(async move {
            self.refuse_if_forked()?;
            let _campaigning = self.shared.activity.begin(None);

            // Track the total wait, so that the wait limit does not restart if the candidate
            // becomes ineligible, or if a leadership is won but lost again before it is returned.
            let mut waited = Duration::ZERO;
            loop {
                tokio::select! {
                    biased;
                    is_eligible = self.eligibility.until_eligible() => {
                        if !is_eligible {
                            return Err(CampaignError::Retired);
                        }
                    }
                    () = self.locks.closed() => return Err(self.failed(AcquireError::ShutDown)),
                }

                // The work of an earlier term must end or resume before this candidate leads again.
                if self.shared.has_earlier_work() {
                    tokio::select! {
                        biased;
                        _ = self.eligibility.until_not_eligible() => continue,
                        () = self.locks.closed() => return Err(self.failed(AcquireError::ShutDown)),
                        () = self.shared.earlier_work_ended() => {}
                    }
                }

                let began = self.locks.env().now();
                let guard = tokio::select! {
                    biased;
                    _ = self.eligibility.until_not_eligible() => None,
                    guard = self.acquire(waited) => Some(guard.map_err(|error| self.failed(error))?),
                };

                if let Some(guard) = guard
                    && let Some(leadership) = self.begin_leadership(guard, announce).await?
                {
                    return Ok(leadership);
                }

                waited = waited.saturating_add(self.locks.env().now().saturating_since(began));
            }
        })
    }

    /// Tries once, without waiting for another leader. Returns `None` if somebody else leads, if
    /// this candidate is not eligible, or if the work of its previous term is
    /// [stuck](Election::heartbeat_timeout) or still has a [work token](crate::Held::working).
    ///
    /// Cancel safe, as [`campaign`](Election::campaign).
    ///
    /// # Errors
    /// As [`campaign`](Election::campaign), except that acquiring the lock fails as in
    /// [`Lock::try_acquire`].
    pub fn try_campaign(
        &self,
    ) -> impl Future<Output = Result<Option<Leadership>, CampaignError>> + Send + use<> {
        let election = self.clone();
        async move { election.try_to_win().await }
    }

    fn try_to_win(&self) -> BoxFuture<'_, Result<Option<Leadership>, CampaignError>> {
        Box::pin(async move {
            self.refuse_if_forked()?;
            let _campaigning = self.shared.activity.begin(None);

            match self.eligibility.get() {
                Candidacy::Retired => return Err(CampaignError::Retired),
                Candidacy::Ineligible => return Ok(None),
                Candidacy::Eligible if self.shared.has_earlier_work() => return Ok(None),
                Candidacy::Eligible => {}
            }

            let guard = self.lock.try_acquire().await.map_err(|error| self.failed(error))?;
            let Some(guard) = guard else {
                // The lock is merely busy, which shows that the nodes no longer refuse this
                // candidate.
                *self.shared.refusal() = None;
                return Ok(None);
            };

            self.begin_leadership(guard, Announce::First).await
        })
    }

    /// Campaigns after this pause, and again after each transient error. Returns `None` after
    /// [`retire`](Election::retire) or a shutdown.
    pub(super) async fn campaign_until_won(
        &self,
        mut pause: Duration,
    ) -> Result<Option<Leadership>, CampaignError> {
        loop {
            self.let_others_win(pause).await;
            pause = CAMPAIGN_PAUSE;

            match self.win(Announce::Meanwhile).await {
                Ok(leadership) => return Ok(Some(leadership)),
                Err(CampaignError::Retired) => return Ok(None),
                Err(CampaignError::Acquire(AcquireError::ShutDown)) if self.is_shut_down() => {
                    return Ok(None);
                }
                Err(error) if error.is_transient() => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Records a failed campaign for the metrics and for [`health`](Election::health).
    pub(super) fn failed(&self, error: AcquireError) -> CampaignError {
        self.shared.meters.failed(match error {
            AcquireError::Busy { .. } => CampaignFailure::Busy,
            AcquireError::Unavailable { .. } | AcquireError::Overloaded { .. } => {
                CampaignFailure::Unavailable
            }
            _ => CampaignFailure::Invalid,
        });
        self.note_refusal(error.into())
    }

    /// Stores the error for [`health`](Election::health) if it needs manual intervention, and
    /// otherwise clears the stored one.
    pub(super) fn note_refusal(&self, error: CampaignError) -> CampaignError {
        // A shutdown that the program requested is not a fault. But `ShutDown` is also returned
        // after the process-wide default was replaced, which does count as one.
        let is_requested =
            matches!(error, CampaignError::Acquire(AcquireError::ShutDown)) && self.is_shut_down();
        let is_lasting = error.needs_people() && !is_requested;

        *self.shared.refusal() = is_lasting.then(|| format!("{error:#}"));
        error
    }
}
