//! The workload: clients draw operations from the whole public API, on the same few names.

mod bursts;
mod caller;
mod clean_ups;
mod deploys;
mod elections;
mod features;
mod floods;
mod locking;
mod loops;
mod periods;
mod process;
mod queries;
mod schedules;
mod steps;
mod tokens;
mod traffic;
mod waiters;
mod wakers;
mod work;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{Shared, join_all};

pub(crate) use caller::Holder;
pub(crate) use features::{Feature, Operation};
pub(crate) use process::Process;
pub(crate) use traffic::{FailedCall, Traffic, is_traffic};

use super::call::{Action, Method};
use super::setting::Lifetime;
use super::world::World;

/// Completes when the faults have ended, and the nodes have returned.
pub(crate) type Calm = Shared<oneshot::Receiver<()>>;

impl World {
    /// The life of a client: one process after the other while faults last, then a last acquire.
    pub(crate) async fn live(self: Arc<Self>, client: usize, first: Option<Arc<Process>>, calm: Calm) {
        let (profile, env) = (&self.setting.clients[client], &self.clients[client].env);
        let mut process = match first {
            Some(process) => process,
            None => {
                self.rest(client, self.millis(4_000)).await;
                self.start(client).await
            }
        };
        let mut rounds = vec![profile.rounds; profile.tasks];
        loop {
            *self.clients[client].process.lock().unwrap() = Arc::downgrade(&process);
            self.clients[client].is_working.store(true, Ordering::Relaxed);
            let tasks = rounds.iter().map(|&left| env.run(Arc::clone(&process).work(left)));
            rounds = join_all(tasks).await.into_iter().flatten().collect();
            self.clients[client].is_working.store(false, Ordering::Relaxed);
            if self.is_calm() {
                rounds.fill(0);
            }
            if rounds.iter().all(|&left| left == 0) {
                // Idle clients are restarted too, because only clients of a new set admit its
                // nodes.
                match self.setting.spare == 0 && self.setting.procedures.is_empty() {
                    true => drop(calm.clone().await),
                    false => process.rest(Duration::from_millis(300)).await,
                }
            }
            if process.must_restart() || profile.lifetime == Lifetime::OneOperation {
                process.shut_down(Duration::from_millis(500)).await;
                drop(process);
                self.rest(client, self.millis(profile.think)).await;
                process = self.start(client).await;
            }
            if calm.clone().now_or_never().is_some() && !process.must_restart() {
                break;
            }
        }
        if let Err(error) = process.run_last_job(self.setting.recovery).await {
            self.ledger.violate("nodes return", format!("client {client} starved: {error}"));
        }
        if process.shut_down(Duration::from_secs(5)).await.open_guards > 0 {
            self.ledger.violate("shutdown", format!("client {client} has no guard, but shutdown finds one"));
        }
    }

    /// The process of a client, if it keeps running.
    pub(crate) fn service_of(&self, client: usize) -> Option<Arc<Process>> {
        let process = self.clients[client].process.lock().unwrap().upgrade()?;
        (process.profile().lifetime == Lifetime::Service && !process.must_restart()).then_some(process)
    }

    /// Whether any client has yet to finish an operation.
    pub(crate) fn has_workload(&self) -> bool {
        let crashed = &self.ledger.now().scene.crashed;
        self.clients
            .iter()
            .zip(crashed)
            .any(|(client, crashed)| !crashed && client.is_working.load(Ordering::Relaxed))
    }
}

impl Process {
    /// One task. Returns how many of its operations are left for the client's next process.
    async fn work(self: Arc<Self>, mut rounds: usize) -> usize {
        if self.profile().lifetime == Lifetime::OneOperation && rounds > 0 && !self.world.is_calm() {
            self.operate().await;
            return rounds - 1;
        }
        while rounds > 0 && !self.world.is_calm() && !self.must_restart() {
            self.rest(self.world.millis(self.profile().think)).await;
            self.operate().await;
            rounds -= 1;
        }
        rounds
    }

    async fn operate(&self) {
        let world = &self.world;
        if self.client == 0 && world.setting.has(Feature::Loops) {
            return Box::pin(self.keep_busy()).await;
        }
        if world.sometimes(Feature::Rushes, 3) {
            return Box::pin(self.rush()).await;
        }
        if world.sometimes(Feature::Floods, 4) {
            return Box::pin(self.flood()).await;
        }

        match world.dice().weighted(&world.setting.operations).expect("every setting has an operation") {
            Operation::Acquire => self.lock(self.draw_request(Method::Acquire)).await,
            Operation::Try => self.lock(self.draw_request(Method::Try)).await,
            Operation::Run => self.lock(self.draw_request(Method::Run)).await,
            Operation::Several => self.lock(self.draw_several()).await,
            Operation::Cron => self.cron().await,
            Operation::Elect => self.elect().await,
            Operation::Observe => self.observe().await,
            Operation::Reset => self.reset_period().await,
            Operation::Period => self.look_at_period().await,
            Operation::Look => self.look_at(self.draw_key()).await,
            Operation::Burst => Box::pin(self.burst()).await,
            Operation::List => self.list().await,
            Operation::Readiness => drop(self.readiness().await),
            Operation::View => self.view().await,
            Operation::Revoke => self.revoke().await,
            Operation::Init => {
                if let Some(_turn) = world.turn_for_init(self.client).await {
                    world.try_start(self.client, Action::Init).await;
                }
            }
            Operation::Misconfigure => world.start_misconfigured(self.client).await,
            Operation::Shutdown => self.shut_down_while_busy().await,
            Operation::Deploy => Box::pin(self.deploy()).await,
            Operation::Schedule => Box::pin(self.schedule()).await,
        }
    }
}
