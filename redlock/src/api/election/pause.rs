//! The pause between a term and the next campaign, which gives the other candidates their turn.

use std::future::pending;
use std::time::Duration;

use super::Election;
use super::eligibility::Candidacy;
use crate::api::repeat::end_with_jitter;
use crate::api::supervision::WorkState;
use crate::{Held, Instant};

/// The usual pause. It also lets a temporary problem pass.
pub(super) const CAMPAIGN_PAUSE: Duration = Duration::from_millis(50);
/// The pause after a stall, and after keys have expired. It is long enough that even candidates that
/// only poll get a turn.
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// If a term was released this long ago, the others have had their turn.
const TURN_IS_OVER: Duration = Duration::from_secs(1);

impl Election {
    /// Waits until the others have had their turn after this candidate's latest term, and for at
    /// least `min_pause`. That can take long, so `retire` and a shutdown interrupt it.
    pub(super) async fn let_others_win(&self, min_pause: Duration) {
        tokio::select! {
            biased;
            _ = self.eligibility.until(|candidacy| candidacy == Candidacy::Retired) => {}
            () = self.locks.closed() => {}
            () = self.pause(min_pause) => {}
        }
    }

    /// As [`let_others_win`](Self::let_others_win), but leaves half of a wait limit to the
    /// campaign. Returns the time that it took.
    pub(super) async fn let_others_win_within_limit(&self) -> Duration {
        let env = &**self.locks.env();
        let began = env.now();
        if self.shared.term_before_pause().is_none() && self.shared.pause_end() <= Some(began) {
            return Duration::ZERO;
        }

        let half_of_limit = async {
            let Some(limit) = self.lock.wait_limit() else { return pending().await };
            env.sleep_until(began.saturating_add(limit / 2)).await;
        };
        tokio::select! {
            biased;
            () = self.let_others_win(Duration::ZERO) => {}
            () = half_of_limit => {}
        }

        env.now().saturating_since(began)
    }

    async fn pause(&self, min_pause: Duration) {
        let env = &**self.locks.env();
        let end = match self.shared.term_before_pause() {
            Some((held, ended_at)) => {
                let pause = pause_when_free(&held, ended_at).await;
                let end = end_with_jitter(env, pause.max(min_pause));
                self.shared.pause_until(end);
                end
            }
            None => end_with_jitter(env, min_pause).max(self.shared.pause_end().unwrap_or_default()),
        };

        if env.now() < end {
            env.sleep_until(end).await;
        }
    }
}

/// Waits until a term's keys are gone, because the turn of the others begins only then. Returns the
/// length of that turn.
async fn pause_when_free(held: &Held, ended_at: Instant) -> Duration {
    held.lost().await;
    held.work_ended().await;

    // Nobody is notified of an expiry, so the others need time for a poll.
    if held.kept_until().is_some() {
        held.keys_gone().await;
        return LONG_PAUSE;
    }

    let has_waited_for_tokens = held.work(|work, _| work.is_left_to_tokens());
    if held.now().saturating_since(ended_at) >= TURN_IS_OVER && !has_waited_for_tokens {
        return Duration::ZERO;
    }

    if held.work(WorkState::has_stalled) { LONG_PAUSE } else { CAMPAIGN_PAUSE }
}
