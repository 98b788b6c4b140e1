//! Campaigns, leads and resigns.

use std::future::pending;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures::future::{Either, select};
use redlock::{CampaignError, Election, StopReason, Term};

use super::caller::{Caller, Holder};
use super::{Feature, Process};
use crate::simulation::call::{Action, CallResult, Kind, Method, Request, Target};
use crate::simulation::event::Event;
use crate::simulation::scene::Phase;

/// A term, and what the ledger must know of its heartbeats.
#[derive(Clone)]
struct Work {
    term: Term,
    hold: usize,
    timeout: Option<Duration>,
}

impl Process {
    pub(super) async fn elect(&self) {
        if !self.profile().fencing {
            return;
        }
        let dice = self.world.dice();
        let method = dice.one_of(&[Method::Acquire, Method::Try, Method::Run, Method::Run]);
        let has_tokens = self.world.sometimes(Feature::WorkTokens, 2);
        let keeps_campaigning = has_tokens || self.world.sometimes(Feature::Standbys, 2);
        let method = if keeps_campaigning { Method::Run } else { method };
        let Request { ttl, wait, takeover_delay, .. } = self.draw_request(method);
        let target = Target::new(self.draw_name(), Kind::Election);
        let has_priority = self.world.setting.has(Feature::Priorities);
        let priority = if has_priority { dice.one_of(&[0, 1, 1, 2, u64::MAX]) } else { 0 };
        let stop_margin = ttl / dice.one_of(&[2, 4, 8]);
        let mut election = self
            .locks
            .election(&target.name)
            .priority(priority)
            .ttl(ttl)
            .wait_at_most(wait)
            .takeover_delay(takeover_delay)
            .stop_margin(stop_margin);
        let grace = dice.coin().then(|| self.world.millis(500));
        if let Some(grace) = grace {
            election = election.grace(grace);
        }
        let has_heartbeats = !has_tokens && self.world.sometimes(Feature::Heartbeats, 2);
        let timeout = has_heartbeats.then(|| Duration::from_millis(dice.one_of(&[5, 30, 200])));
        election = timeout.into_iter().fold(election, Election::heartbeat_timeout);
        let request = Request {
            method,
            takeover_delay,
            priority,
            grace,
            stop_margin: Some(stop_margin),
            ..Request::new(target.clone(), ttl, wait)
        };
        let caller = self.begin(Action::Acquire(request));
        let result = match method {
            Method::Run if has_tokens => Box::pin(self.lead_with_tokens(&caller, &target, &election)).await,
            Method::Run if self.world.setting.has(Feature::FailingWork) => {
                Box::pin(self.keep_running(&caller, &target, &election, timeout)).await
            }
            Method::Run => Box::pin(self.run_election(&caller, &target, &election, timeout)).await,
            _ => Box::pin(self.campaign(&caller, &target, &election, method, timeout)).await,
        };
        match result {
            Ok(()) => {}
            Err(CampaignError::Acquire(error)) => caller.end(&self.result_of(&error)),
            Err(error) => panic!("a valid campaign has failed: {error}"),
        }
    }

    /// Wins an election and resigns, with a caller that neither cancels nor stalls. Elections need
    /// fencing.
    pub(crate) async fn lead_once(&self, wait: Duration) -> Result<(), CampaignError> {
        if !self.profile().fencing {
            return Ok(());
        }
        let request = self.plain_request(Kind::Election, wait);
        let (caller, target) = (self.begin(Action::Acquire(request.clone())), &request.targets[0]);
        let election = self.locks.election(&target.name).ttl(request.ttl).wait_at_most(wait);
        let mut leadership = Box::pin(election.campaign()).await?;
        let holder = caller.got(target, 0, redlock::Held::clone(&leadership), Some(leadership.term()));
        caller.end(&CallResult::Ok);
        drop(holder);
        drop(leadership.resign().await);
        Ok(())
    }

    /// Leads for one term at most.
    async fn campaign(
        &self,
        caller: &Caller<'_>,
        target: &Target,
        election: &Election,
        method: Method,
        timeout: Option<Duration>,
    ) -> Result<(), CampaignError> {
        let campaign = async {
            match method {
                Method::Try => election.try_campaign().await,
                _ => election.campaign().await.map(Some),
            }
        };
        let Some(result) = caller.drive(campaign).await else { return Ok(()) };
        let Some(mut leadership) = result? else {
            caller.end(&CallResult::Busy);
            return Ok(());
        };
        let holder = caller.got(target, 0, redlock::Held::clone(&leadership), Some(leadership.term()));
        caller.end(&CallResult::Ok);
        let work = self.begin_work(leadership.term(), &holder, timeout);
        if let Either::Left((StopReason::Stalled, _)) =
            select(pin!(holder.stop_requested()), pin!(self.lead(&work, &holder))).await
        {
            // The work stays stuck, perhaps beyond its validity. In between it tries to save its
            // term.
            for _ in 0..self.world.below(4) {
                self.rest(self.world.millis(600)).await;
                self.heartbeat(&work);
                drop(leadership.extend().await);
            }
        }
        if self.world.sometimes(Feature::FailingWork, 6) {
            self.world.ledger.tell(&Event::LeftToExpire { hold: holder.number() });
            drop(holder);
            leadership.let_expire();
            return Ok(());
        }

        drop(holder);
        match self.world.below(3) {
            0 => drop(leadership),
            1 => drop(self.within(self.world.millis(3), leadership.resign()).await),
            _ => drop(leadership.resign().await),
        }
        Ok(())
    }

    /// Leads for any number of terms, with work that may be slow to stop or not stop at all.
    async fn run_election(
        &self,
        caller: &Caller<'_>,
        target: &Target,
        election: &Election,
        timeout: Option<Duration>,
    ) -> Result<(), CampaignError> {
        let world = &self.world;
        let latest = Mutex::new(None);
        let work = |term: Term| {
            let holder = caller.got(target, 0, redlock::Held::clone(&term), Some(term.clone()));
            let work = self.begin_work(term, &holder, timeout);
            *latest.lock().unwrap() = Some(work.clone());
            self.cancellable(holder.number(), async move {
                if world.below(3) == 0 {
                    self.lead(&work, &holder).await;
                } else if let Either::Left(_) =
                    select(pin!(holder.stop_requested()), pin!(self.lead(&work, &holder))).await
                {
                    self.rest(world.millis(world.dice().one_of(&[1, 20, 200, 1_000]))).await;
                }
                drop(holder);
                if world.below(3) == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })
        };
        let retire = async {
            for is_eligible in [world.dice().coin(), true] {
                self.rest(world.millis(600)).await;
                if !is_eligible {
                    caller.record_withdrawal();
                }
                election.set_eligible(is_eligible);
                latest.lock().unwrap().iter().for_each(|work| self.heartbeat(work));
            }
            self.rest(world.millis(600)).await;
            caller.record_withdrawal();
            election.retire();
            self.rest(Duration::from_secs(20)).await;
        };
        match select(pin!(caller.drive(election.run(work))), pin!(retire)).await {
            Either::Left((Some(result), _)) => result.map(|_| caller.end(&CallResult::Ok))?,
            Either::Left((None, _)) => {}
            Either::Right(_) => {
                world.ledger.violate("retire", format!("client {} has retired, and still runs", self.client));
            }
        }
        Ok(())
    }

    /// Leads until it retires, with work that ignores requests to stop. The work fails, succeeds or
    /// never ends.
    async fn keep_running(
        &self,
        caller: &Caller<'_>,
        target: &Target,
        election: &Election,
        timeout: Option<Duration>,
    ) -> Result<(), CampaignError> {
        let world = &self.world;
        let work = |term: Term| {
            let holder = caller.got(target, 0, redlock::Held::clone(&term), Some(term.clone()));
            let work = self.begin_work(term, &holder, timeout);
            self.cancellable(holder.number(), async move {
                if world.sometimes(Feature::Standbys, 2) {
                    self.stall_repeatedly(&work).await;
                }

                self.lead(&work, &holder).await;
                match world.below(6) {
                    0 => pending().await,
                    1 => Ok(()),
                    _ => {
                        world.ledger.tell(&Event::WorkFailed { hold: holder.number() });
                        Err("the database is down")
                    }
                }
            })
        };
        let retire = async {
            let max_millis = if world.setting.has(Feature::Standbys) { 10_000 } else { 3_000 };
            self.rest(world.millis(max_millis)).await;
            caller.record_withdrawal();
            election.retire();
            self.rest(Duration::from_secs(20)).await;
        };
        match select(pin!(caller.drive(election.keep_running(work))), pin!(retire)).await {
            Either::Left((Some(result), _)) => {
                result?;
                let is_running = world.ledger.now().scene.processes[self.id].phase == Phase::Running;
                if is_running && election.is_eligible() {
                    world
                        .ledger
                        .violate("keeps running", format!("client {} has left the election", self.client));
                }
                caller.end(&CallResult::Ok);
            }
            Either::Left((None, _)) => {}
            Either::Right(_) => {
                world.ledger.violate("retire", format!("client {} has retired, and still runs", self.client));
            }
        }
        Ok(())
    }

    fn begin_work(&self, term: Term, holder: &Holder, timeout: Option<Duration>) -> Work {
        let work = Work { term, hold: holder.number(), timeout };
        self.report_heartbeat(&work);
        work
    }

    fn report_heartbeat(&self, work: &Work) {
        if let Some(timeout) = work.timeout {
            self.world.ledger.tell(&Event::Heartbeat { hold: work.hold, timeout });
        }
    }

    fn heartbeat(&self, work: &Work) {
        self.report_heartbeat(work);
        work.term.heartbeat();
    }

    /// The work of a leader, with heartbeats that sometimes come too late.
    async fn lead(&self, work: &Work, holder: &Holder) {
        let Some(timeout) = work.timeout else { return self.serve(&work.term, holder).await };
        let heartbeats = async {
            loop {
                self.rest(if self.world.below(8) == 0 { 2 * timeout } else { timeout / 2 }).await;
                self.heartbeat(work);
            }
        };
        select(pin!(self.serve(&work.term, holder)), pin!(heartbeats)).await;
    }

    /// Sends every heartbeat too late, and never returns. So the work is cut short, but its
    /// candidate may campaign again. Returns at once if no heartbeats are expected.
    async fn stall_repeatedly(&self, work: &Work) {
        let Some(timeout) = work.timeout else { return };
        loop {
            self.rest(2 * timeout).await;
            self.heartbeat(work);
        }
    }

    async fn serve(&self, term: &Term, holder: &Holder) {
        let time = self.draw_hold_time();
        if self.wants_transfers(std::slice::from_ref(holder)) {
            return Box::pin(self.work_in_transfers(holder, time)).await;
        }
        if self.wants_long_step(3) {
            return Box::pin(self.work_in_long_step(std::slice::from_ref(holder))).await;
        }
        if self.world.sometimes(Feature::StatedSteps, 2) {
            return self.work_in_stated_steps(std::slice::from_ref(holder), time).await;
        }

        if self.world.below(3) == 0 {
            drop(term.proclaim(format!("at {}", self.world.below(1_000))).await);
            self.rest(time / 2).await;
            drop(term.extend().await);
        }
        self.rest(time).await;
    }
}
