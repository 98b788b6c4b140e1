//! Draws, gives back, resets and queries periods.

use std::time::Duration;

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
        Request { once_per, ..request }
    }

    /// Lets some jobs fail. After a loss they are slow, so that a later holder may have started.
    pub(super) async fn sometimes_give_back(&self, holder: &Holder) {
        let world = &self.world;
        let has_period = {
            let scene = &world.ledger.now().scene;
            scene.request_of(&scene.holds[holder.hold]).once_per.is_some()
        };
        if !has_period || world.dice().coin() {
            return;
        }
        if !holder.held().is_valid() {
            self.rest(world.millis(1_500)).await;
        }
        self.give_back_period(holder).await;
    }

    pub(crate) async fn give_back_period(&self, holder: &Holder) {
        let world = &self.world;
        let caller = self.begin(Action::GiveBack(holder.hold));
        let is_running = || world.ledger.now().scene.processes[self.id].phase == Phase::Running;
        match caller.drive(Box::pin(holder.held().give_back_period())).await {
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
