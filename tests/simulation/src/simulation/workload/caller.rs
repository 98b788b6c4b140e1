//! Reports calls and holds to the ledger, and plays callers that cancel or stall.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};
use redlock::{Held, StopReason, Term};

use super::Feature;
use super::wakers::FreshWakers;
use crate::simulation::call::{Action, CallResult, Target};
use crate::simulation::event::Event;
use crate::simulation::ledger::Ledger;
use crate::simulation::world::World;

/// A call in progress. If it is dropped without a result, it counts as cancelled.
pub(crate) struct Caller<'a> {
    world: &'a World,
    client: usize,
    call: usize,
}

impl World {
    /// The output of `future`, or `None` if it takes longer than `limit` by the client's clock.
    pub(crate) async fn within<T>(
        &self,
        client: usize,
        limit: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        match select(pin!(future), self.rest(client, limit)).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }

    pub(crate) fn begin(&self, process: usize, action: Action) -> Caller<'_> {
        let mut state = self.ledger.now();
        let call = state.scene.begin(process, action);
        state.tell(&Event::Began { call });
        Caller { world: self, client: state.scene.calls[call].client, call }
    }
}

impl Caller<'_> {
    /// The number of the call in the scene.
    pub(super) fn number(&self) -> usize {
        self.call
    }

    /// Polls the future of the call, as badly as the seed allows. Returns `None` if it was
    /// cancelled.
    pub(super) async fn drive<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let world = self.world;
        let mut cancel = world
            .sometimes(Feature::Cancel, 5)
            .then(|| world.rest(self.client, world.millis(world.dice().one_of(&[5, 40, 1_000]))));
        let stall_after = world.sometimes(Feature::Stall, 5).then(|| world.dice().one_of(&[1, 1, 2, 3]));
        let wakers = world.sometimes(Feature::LatePolls, 2).then(FreshWakers::default);
        let (mut future, mut polls, mut stall) = (pin!(future), 0, None::<BoxFuture<'_, ()>>);
        poll_fn(|context| {
            // Every poll but the first follows a wake-up.
            if polls > 0 && stall.is_none() {
                stall = self.draw_late_poll();
            }
            if let Some(timer) = &mut stall {
                ready!(timer.as_mut().poll(context));
                stall = None;
            }
            let is_due = cancel.as_mut().is_some_and(|timer| timer.as_mut().poll(context).is_ready());
            if is_due || world.ledger.now().scene.calls[self.call].cancels_on_wake {
                world.ledger.now().scene.calls[self.call].is_dropped = true;
                return Poll::Ready(None);
            }
            let result = match &wakers {
                Some(wakers) => {
                    future.as_mut().poll(&mut Context::from_waker(&wakers.for_next_poll(context.waker())))
                }
                None => future.as_mut().poll(context),
            };
            polls += 1;
            if result.is_pending() && stall_after == Some(polls) {
                stall = self.stall(|ttl| world.millis(ttl * 5 / 4));
                context.waker().wake_by_ref();
            }
            result.map(Some)
        })
        .await
    }

    /// Sometimes delays the poll that is due. This ends with the faults.
    fn draw_late_poll(&self) -> Option<BoxFuture<'static, ()>> {
        let world = self.world;
        if !world.setting.has(Feature::LatePolls) || world.is_calm() {
            return None;
        }

        // The renewals of a lease that was handed off stop after a TTL, and it expires within
        // another one.
        if let Some(ttl) = self.ttl_of_possible_handoff()
            && world.dice().coin()
        {
            return self.stall(|_| ttl + world.millis(ttl.as_millis() as u64 * 3 / 5));
        }

        if world.below(8) > 0 {
            return None;
        }
        self.stall(|ttl| world.millis(3 * ttl))
    }

    /// The TTL of a hold that has just ended in this process, if this call wants the same lock.
    fn ttl_of_possible_handoff(&self) -> Option<Duration> {
        let scene = &self.world.ledger.now().scene;
        let call = &scene.calls[self.call];

        let (_, hold) = scene.open_holds().find(|(_, hold)| {
            hold.process == call.process && hold.let_go == Some(scene.now) && call.wants(&hold.name)
        })?;
        Some(scene.request_of(hold).ttl)
    }

    /// Begins a stall, unless work runs under the call: such work could not be stopped in time.
    /// `draw_time` gets the call's TTL in milliseconds.
    fn stall(&self, draw_time: impl FnOnce(u64) -> Duration) -> Option<BoxFuture<'static, ()>> {
        let mut state = self.world.ledger.now();
        let call = &state.scene.calls[self.call];
        if call.holds > 0 {
            return None;
        }
        let ttl = call.request().map_or(1_000, |request| request.ttl.as_millis() as u64);
        let time = draw_time(ttl.min(1_000));
        state.tell(&Event::Stalled { call: self.call, time });
        Some(self.world.sim.sleep(time))
    }

    /// Reports the time within which the result says that a quorum will grant.
    pub(super) fn promise(&self, time: Option<Duration>) {
        time.into_iter().for_each(|time| self.world.ledger.tell(&Event::Promised { call: self.call, time }));
    }

    pub(super) fn record_retirement(&self) {
        self.world.ledger.now().scene.request_step_down(self.call);
    }

    /// Records that the candidate stops campaigning, at least for a while.
    pub(super) fn record_withdrawal(&self) {
        self.world.ledger.now().scene.calls[self.call].has_withdrawn = true;
    }

    /// Reports the result. Only the first one counts.
    pub(crate) fn end(&self, result: &CallResult) {
        let mut state = self.world.ledger.now();
        if state.scene.calls[self.call].ended.is_none() {
            state.tell(&Event::Ended { call: self.call, result });
        }
    }

    /// Reports that the caller got this slot of a target. Targets other than semaphores have slot 0
    /// only.
    pub(crate) fn got(&self, target: &Target, slot: u32, held: Held, term: Option<Term>) -> Holder {
        let mut state = self.world.ledger.now();
        // A slot that the target lacks is reported by the invariant "as requested".
        let key = target.keys.get(slot as usize).unwrap_or(&target.keys[0]);
        let hold = state.scene.acquired(self.call, key.clone(), held.clone(), term);
        state.tell(&Event::Acquired { hold });
        Holder { ledger: Arc::clone(&self.world.ledger), hold, held }
    }
}

impl Drop for Caller<'_> {
    fn drop(&mut self) {
        self.end(&CallResult::Cancelled);
    }
}

/// A caller that works under a lock. Drop it in the same poll in which the release begins.
pub(crate) struct Holder {
    ledger: Arc<Ledger>,
    pub(super) hold: usize,
    held: Held,
}

impl Holder {
    /// Completes when the holder is notified of the loss.
    pub(super) async fn lost(&self) {
        if let Some(reason) = self.held.lost().await {
            self.ledger.tell(&Event::Told { hold: self.hold, reason });
        }
    }

    pub(super) async fn stop_requested(&self) -> StopReason {
        self.ledger.tell(&Event::Watches { hold: self.hold, clean_up: Duration::MAX });
        self.held.stop_requested().await
    }

    pub(super) async fn at_risk(&self, margin: Duration) {
        self.ledger.tell(&Event::Watches { hold: self.hold, clean_up: margin });
        self.held.at_risk(margin).await;
    }

    pub(super) fn is_at_risk(&self) -> bool {
        let scene = &self.ledger.now().scene;
        scene.is_at_risk(&scene.holds[self.hold])
    }

    pub(super) fn was_polled_late(&self) -> bool {
        let scene = &self.ledger.now().scene;
        scene.calls[scene.holds[self.hold].call].stalled_until.is_some()
    }

    /// The number of the hold in the scene.
    pub(super) fn number(&self) -> usize {
        self.hold
    }

    pub(super) fn held(&self) -> &Held {
        &self.held
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.ledger.tell(&Event::LetGo { hold: self.hold });
    }
}
