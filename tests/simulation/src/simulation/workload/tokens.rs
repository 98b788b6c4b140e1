//! Work that outlasts its guard or its future, as a spawned thread does.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::{join, select};
use futures::{FutureExt as _, StreamExt as _};
use redlock::{CampaignError, Election, Term, Working};

use super::caller::{Caller, Holder};
use super::{Feature, Process};
use crate::simulation::call::{CallResult, Target};
use crate::simulation::event::Event;

impl Process {
    /// Takes a token, which exists exactly while the lock is valid.
    fn token_of(&self, holder: &Holder) -> Option<Working> {
        let token = holder.held().working();
        if token.is_some() != holder.held().is_valid() {
            self.world.ledger.violate("work tokens", format!("{:?} issues {token:?}", holder.held()));
        }

        self.check_stop_request(holder, !holder.held().is_valid() || holder.is_at_risk());

        if token.is_some() {
            self.world.ledger.tell(&Event::TookToken { hold: holder.number() });
        }
        token
    }

    /// Checks both forms of the request to stop.
    pub(super) fn check_stop_request(&self, holder: &Holder, is_expected: bool) {
        let held = holder.held();
        let seen = [holder.stop_requested().now_or_never().is_some(), held.is_stop_requested()];

        // A shutdown may ask any holder to stop in the second half of its timeout.
        let drain = self.world.ledger.now().scene.processes[self.id].drain;
        let is_late = drain.is_some_and(|drain| self.locks.env().now() >= drain.halfway);
        if seen != [is_expected; 2] && !(is_late && seen == [true; 2]) {
            self.world.ledger.violate("work tokens", format!("{held:?} requests a stop: {seen:?}"));
        }
    }

    /// Runs a leader's loop until it must stop. Its last step outlasts the default grace and the
    /// validity.
    async fn loop_until_stopped(&self, holder: &Holder) {
        holder.stop_requested().await;
        self.check_stop_request(holder, true);

        self.rest(holder.held().ttl().get()).await;
    }

    /// Takes a token of each lock, if all are valid.
    pub(super) fn tokens_of(&self, holders: &[Holder]) -> Option<Vec<Working>> {
        holders.iter().map(|holder| self.token_of(holder)).collect()
    }

    /// Works under tokens alone. No loss stops it.
    pub(super) async fn work_with_tokens(&self, holders: Vec<Holder>, tokens: Vec<Working>) {
        let time = self.draw_hold_time();
        if self.wants_long_step(3) {
            Box::pin(self.work_in_long_step(&holders)).await;
        } else if self.world.sometimes(Feature::StatedSteps, 2) {
            self.work_in_stated_steps(&holders, time).await;
        } else if self.world.sometimes(Feature::Steps, 2) {
            self.work_in_steps(&holders, time).await;
        } else {
            self.rest(time).await;
        }

        drop(holders);
        drop(tokens);
    }

    /// Leads until it retires. Each term passes its work to a thread, and then returns, fails or
    /// waits.
    pub(super) async fn lead_with_tokens(
        &self,
        caller: &Caller<'_>,
        target: &Target,
        election: &Election,
    ) -> Result<(), CampaignError> {
        let (threads, mut spawned) = mpsc::unbounded();
        let work = move |term: Term| {
            let holder = caller.got(target, 0, redlock::Held::clone(&term), Some(term));
            let hold = holder.number();
            let token = self.token_of(&holder);
            let (running, ended) = futures::channel::oneshot::channel::<()>();
            if let Some(token) = token {
                threads.unbounded_send((holder, token, running)).expect("the threads outlast the election");
            }

            self.cancellable(hold, async move {
                match self.world.below(4) {
                    0 => Ok(()),
                    1 => {
                        self.world.ledger.tell(&Event::WorkFailed { hold });
                        Err("the database is down")
                    }
                    _ => ended.await.or(Ok(())),
                }
            })
        };

        let retire = async {
            self.rest(self.world.millis(2_000)).await;
            caller.record_retirement();
            caller.record_withdrawal();
            election.retire();
            self.rest(Duration::from_secs(20)).await;
            self.world
                .ledger
                .violate("retire", format!("client {} has retired, and still runs", self.client));
            pending().await
        };
        let leading = async {
            let running = pin!(caller.drive(election.keep_running(work)));
            let (result, _) = select(running, pin!(retire)).await.factor_first();
            match result {
                Some(Ok(())) => caller.end(&CallResult::Ok),
                Some(Err(error)) => return Err(error),
                None => caller.end(&CallResult::Cancelled),
            }
            Ok(())
        };
        let working = async {
            while let Some((holder, token, running)) = spawned.next().await {
                if self.world.below(3) == 0 {
                    self.loop_until_stopped(&holder).await;
                }
                self.work_with_tokens(vec![holder], vec![token]).await;
                drop(running);
            }
        };

        join(leading, working).await.0
    }
}
