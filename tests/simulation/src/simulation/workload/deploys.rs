//! Transfers that need a second lock, and shutdowns that come while holders work.

use std::time::Duration;

use futures::future::join;

use super::caller::Holder;
use super::steps::Step;
use super::{Feature, Process};
use crate::simulation::call::{Kind, Method, Request, Target};

impl Process {
    /// Shuts down soon after a holder of this process has begun its work.
    pub(super) async fn deploy(&self) {
        let work = async {
            match self.world.below(3) {
                0 => self.elect().await,
                1 => self.lock(self.draw_request(Method::Acquire)).await,
                _ => self.lock(self.draw_request(Method::Run)).await,
            }
        };
        join(work, self.shut_down_during_work()).await;
    }

    async fn shut_down_during_work(&self) {
        let is_working = || {
            let scene = &self.world.ledger.now().scene;
            scene.open_holds().any(|(_, hold)| hold.process == self.id && hold.let_go.is_none())
        };
        for _ in 0..50 {
            self.rest(self.world.millis(40)).await;
            if is_working() {
                self.shut_down(Duration::from_millis(self.world.dice().one_of(&[100, 400, 2_000]))).await;
                return;
            }
        }
    }

    /// Transfers take the last name as their inner lock, so its own holders make none.
    pub(super) fn wants_transfers(&self, holders: &[Holder]) -> bool {
        let [outer] = holders else { return false };
        self.world.sometimes(Feature::Transfers, 2) && Some(outer.held().name()) != self.world.names.last()
    }

    /// Makes transfers for about `time`, unless one of them fails.
    pub(super) async fn work_in_transfers(&self, outer: &Holder, time: Duration) {
        let end = self.locks.env().now() + time;
        while self.transfer(outer).await.is_some() && self.locks.env().now() < end {}
    }

    /// Takes steps on the inner lock, and often one on the outer lock around them.
    async fn transfer(&self, outer: &Holder) -> Option<()> {
        let mut outer_steps = Vec::new();
        if self.world.dice().coin() {
            outer_steps = self.begin_steps(std::slice::from_ref(outer)).ok()?;
            self.rest(self.world.millis(30)).await;
        }

        // The steps are dropped first, and the guards last.
        let (holders, guards) = self.obtain(&self.inner_request(outer)).await?;
        let (_guards, holders) = (guards, holders);

        // In an outage, the outer lock may reach its margin while the inner one is still valid.
        let outage = self.draw_outage(2 * outer.held().ttl().get());
        self.during_outage(outage, self.book(&holders, outage)).await?;

        outer_steps.into_iter().for_each(Step::done);
        Some(())
    }

    /// Takes at least one step, and further ones until `time` has passed.
    async fn book(&self, holders: &[Holder], time: Duration) -> Option<()> {
        let end = self.locks.env().now() + time;
        loop {
            let steps = self.begin_steps(holders).ok()?;
            self.run_step(&steps).await.then_some(())?;

            steps.into_iter().for_each(Step::done);
            if self.locks.env().now() >= end {
                return Some(());
            }
        }
    }

    fn inner_request(&self, outer: &Holder) -> Request {
        let name = self.world.names.last().expect("every run has names");
        let kind = if self.world.sometimes(Feature::Semaphores, 3) {
            Kind::Semaphore(2)
        } else {
            self.draw_exclusive()
        };
        let Request { ttl, wait, .. } = self.draw_request(Method::Acquire);

        let method = self.world.dice().one_of(&[Method::Acquire, Method::Acquire, Method::Try]);
        Request { method, outer: Some(outer.number()), ..Request::new(Target::new(name, kind), ttl, wait) }
    }
}
