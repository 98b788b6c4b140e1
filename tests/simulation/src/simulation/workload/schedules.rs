//! Replicas of a periodic job, which call `Lock::keep_running`. Each turn is a call of its own.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, unbounded};
use futures::future::select;
use redlock::{Held, RunError};

use super::caller::Caller;
use super::work::owning;
use super::{Feature, Process};
use crate::simulation::call::{Action, CallResult, Method, Request, Target};
use crate::simulation::event::Event;

/// A job that has returned `Ok`, and the call that stands for the recording of its success.
type Success<'a> = (Held, Caller<'a>);

impl Process {
    /// Runs a replica for some seconds, or until a shutdown.
    pub(super) async fn schedule(&self) {
        let request = self.draw_job();
        let target = &request.targets[0];
        let (successes, to_confirm) = unbounded();

        // The next call begins with each turn, because the loop may acquire as soon as that ends.
        let next = Mutex::new(self.begin(Action::Acquire(request.clone())));
        let work = |held: Held| {
            let holder = next.lock().unwrap().got(target, 0, held.clone(), None);
            let following = self.begin(Action::Acquire(request.clone()));
            std::mem::replace(&mut *next.lock().unwrap(), following).end(&CallResult::Ok);

            let hold = holder.number();
            let holders = Arc::new([holder]);
            let resource = Arc::clone(&holders);
            let successes = &successes;
            let work = async move {
                self.hold(&*holders).await;
                if self.world.below(3) == 0 {
                    self.world.ledger.tell(&Event::WorkFailed { hold });
                    return Err("the mail server is down");
                }

                drop(successes.unbounded_send((held, self.begin(Action::MarkSucceeded(hold)))));
                Ok(())
            };
            owning(resource, self.cancellable(hold, work))
        };

        let mut replica = Box::pin(self.lock_for(target, &request).keep_running(work));
        let confirmations = Box::pin(self.confirm_successes(to_confirm));
        let result = self.within(self.world.millis(6_000), select(&mut replica, confirmations)).await;

        let caller = next.lock().unwrap();
        match result.map(|either| either.factor_first().0) {
            Some(Ok(())) => caller.end(&CallResult::Closed),
            Some(Err(RunError::Acquire(error))) => caller.end(&self.result_of(&error)),
            Some(Err(error)) => panic!("a valid job has failed: {error}"),
            None => self.world.ledger.now().scene.drop_previous_turn(caller.number()),
        }
    }

    fn draw_job(&self) -> Request {
        let Request { ttl, wait, .. } = self.draw_request(Method::Run);
        Request {
            method: Method::KeepRunning,
            once_per: Some(Duration::from_millis(self.world.dice().one_of(&[300, 700, 700]))),
            retries_failed: self.world.setting.has(Feature::RetryFailed) && self.world.below(4) > 0,
            ..Request::new(Target::new(self.draw_name(), self.draw_exclusive()), ttl, wait)
        }
    }

    /// The loop does not say whether it could record a success. On healthy nodes it must have done
    /// so before the release.
    async fn confirm_successes(&self, mut successes: UnboundedReceiver<Success<'_>>) -> Result<(), RunError> {
        while let Some((held, caller)) = successes.next().await {
            let is_released = held.lost().await.is_none();
            let is_undisturbed = {
                let scene = &self.world.ledger.now().scene;
                scene.is_undisturbed(&scene.calls[caller.number()])
            };
            if is_released && is_undisturbed {
                caller.end(&CallResult::Ok);
            }
        }
        unreachable!("the sender outlives this future")
    }
}
