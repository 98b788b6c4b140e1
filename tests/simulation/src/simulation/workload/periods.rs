//! Draws, records, gives back, resets and queries periods.

use std::time::Duration;

use redlock::PeriodError;

use super::{Feature, Holder, Process};
use crate::simulation::call::{Action, CallResult, Kind, Method, Request, Target};
use crate::simulation::scene::Phase;

impl Process {
    /// Sometimes adds a period to a request for exclusive locks. The longest one outlasts the run.
    pub(super) fn with_period(&self, request: Request) -> Request {
        let is_exclusive = request
            .targets
            .iter()
            .all(|target| !target.is_shared() && matches!(target.kind, Kind::Lock | Kind::Grouped));
        let once_per = (is_exclusive && self.world.sometimes(Feature::OncePer, 2))
            .then(|| Duration::from_millis(self.world.dice().one_of(&[200, 700, 700, 2_000, 86_400_000])));
        let retries_failed =
            once_per.is_some() && self.world.setting.has(Feature::RetryFailed) && self.world.below(4) > 0;
        Request { once_per, retries_failed, ..request }
    }

    /// Lets some jobs succeed, and some fail. A few give back the period of their own success.
    pub(super) async fn end_job(&self, holder: &Holder) {
        let world = &self.world;
        let request = {
            let scene = &world.ledger.now().scene;
            scene.request_of(&scene.holds[holder.hold]).clone()
        };

        if request.retries_failed && world.below(4) > 0 {
            self.delay_after_loss(holder).await;
            self.change_period(Action::MarkSucceeded(holder.hold), holder.held().mark_succeeded()).await;
            if world.dice().coin() {
                return;
            }
        }

        if request.once_per.is_none() || world.dice().coin() {
            return;
        }
        self.delay_after_loss(holder).await;
        self.give_back_period(holder).await;
    }

    /// Makes a job slow after a loss, so that a later holder may have started.
    async fn delay_after_loss(&self, holder: &Holder) {
        if !holder.held().is_valid() {
            self.rest(self.world.millis(1_500)).await;
        }
    }

    pub(crate) async fn give_back_period(&self, holder: &Holder) {
        self.change_period(Action::GiveBack(holder.hold), holder.held().give_back_period()).await;
    }

    async fn change_period(&self, action: Action, change: impl Future<Output = Result<(), PeriodError>>) {
        let world = &self.world;
        let caller = self.begin(action);
        let is_running = || world.ledger.now().scene.processes[self.id].phase == Phase::Running;
        match caller.drive(Box::pin(change)).await {
            Some(Ok(())) => caller.end(&CallResult::Ok),
            Some(Err(error)) if is_running() => caller.end(&CallResult::Unavailable(error.to_string())),
            Some(Err(_)) => caller.end(&CallResult::Closed),
            None => {}
        }
    }

    pub(super) async fn reset_period(&self) {
        let targets = vec![Target::new(self.draw_name(), self.draw_exclusive())];
        let request = Request { targets, ..self.draw_request(Method::Reset) };
        let caller = self.begin(Action::Acquire(request.clone()));
        match caller.drive(Box::pin(self.lock_for(&request.targets[0], &request).reset_period())).await {
            Some(Ok(_)) => caller.end(&CallResult::Ok),
            Some(Err(error)) => caller.end(&self.result_of(&error)),
            None => {}
        }
    }

    pub(super) async fn look_at_period(&self) {
        let name = self.draw_name().clone();
        let caller = self.begin(Action::Period(name.clone()));
        let is_running = async {
            match self.world.dice().coin() {
                true => self.locks.period(&name).await.map(|period| period.is_some()),
                false => self.locks.periods().await.map(|all| all.iter().any(|period| period.name == name)),
            }
        };
        match caller.drive(Box::pin(is_running)).await {
            Some(Ok(true)) => caller.end(&CallResult::NotDue(name)),
            Some(Ok(false)) => caller.end(&CallResult::Due(name)),
            Some(Err(error)) => caller.end(&CallResult::Unavailable(error.to_string())),
            None => {}
        }
    }
}
