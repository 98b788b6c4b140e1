//! Makes the calls of a workload.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{Either, join_all, select};
use futures::stream::FuturesUnordered;
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{AcquireError, Lock, LockGuard, Locks, LocksBuilder};

use super::lag::with_lag;
use super::testbed::Testbed;
use super::{Figures, Group, Kind, Store, Wait, Workload, part_of};

const NAME: &str = "name-0";

impl Workload {
    /// Runs the tasks of all clients, and returns the figures of each group.
    pub(super) async fn run(&self, testbed: &Testbed<'_>, duration: Duration, seed: u64) -> Vec<Figures> {
        let mut clients = Vec::new();
        for (index, group) in self.groups.iter().enumerate() {
            for _ in 0..group.clients {
                clients.push((index, testbed.connect(index, self.builder(group)).await));
            }
        }

        let start = testbed.elapsed();
        let figures = vec![RefCell::default(); self.groups.len()];
        let run = Run {
            workload: self,
            testbed,
            start,
            end: start + duration,
            figures,
            poll_dice: VirtualEnv::new(seed),
        };

        let seeds = VirtualEnv::new(seed);
        let tasks = FuturesUnordered::new();
        for (index, locks) in &clients {
            let group = &self.groups[*index];
            for _ in 0..group.tasks {
                let task = run.take_turns(*index, locks.clone(), seeds.random());
                tasks.push(with_lag(testbed, group.lag, Box::pin(task)));
            }
        }

        tasks.collect::<()>().await;
        run.figures.iter().map(RefCell::take).collect()
    }

    /// The settings of a client, without its nodes.
    fn builder(&self, group: &Group) -> LocksBuilder {
        let mut builder =
            Locks::builder().wait_queue(matches!(self.store, Store::Redis | Store::NoNotifications));
        if let Some(interval) = group.acquire_interval {
            builder = builder.acquire_interval(interval);
        }

        match group.wait {
            Wait::Unlimited => builder,
            Wait::AtMost(limit) => builder.wait_at_most(limit),
            Wait::Retries(retries) => builder.retries(retries),
            Wait::Polls(_) => builder.retries(0),
        }
    }
}

struct Run<'a> {
    workload: &'a Workload,
    testbed: &'a Testbed<'a>,
    start: Duration,
    end: Duration,
    figures: Vec<RefCell<Figures>>,
    /// Draws the pauses of [`Wait::Polls`].
    poll_dice: VirtualEnv,
}

impl Run<'_> {
    /// One task of the group with this index.
    async fn take_turns(&self, index: usize, mut locks: Locks, seed: u64) {
        let group = &self.workload.groups[index];
        // Each task has its own dice, so that a change of the library moves no arrival.
        let dice = VirtualEnv::new(seed);

        for call in 0..group.calls {
            let arrival = self.start + group.start_of(call, dice.random());
            self.pause_until(arrival.min(self.end)).await;
            if self.testbed.elapsed() >= self.end {
                break;
            }

            if group.has_new_clients {
                locks = self.testbed.connect(index, self.workload.builder(group)).await;
            }
            self.call(&locks, group, &self.figures[index]).await;
        }
    }

    async fn call(&self, locks: &Locks, group: &Group, figures: &RefCell<Figures>) {
        let began = self.testbed.elapsed();
        let ending = pin!(self.pause_until(self.end));
        let acquiring = pin!(self.wait_for_guards(locks, group));
        let outcome = select(ending, acquiring).await;

        let longest_wait = figures.borrow().longest_wait.max(self.testbed.elapsed() - began);
        figures.borrow_mut().longest_wait = longest_wait;

        let Either::Right((result, _)) = outcome else { return };
        let Ok(guards) = result else {
            figures.borrow_mut().failed += 1;
            return;
        };

        figures.borrow_mut().turns += 1;
        self.testbed.pause(group.hold).await;
        if group.awaits_release {
            join_all(guards.into_iter().map(LockGuard::finish)).await;
        }
    }

    async fn wait_for_guards(&self, locks: &Locks, group: &Group) -> Result<Vec<LockGuard>, AcquireError> {
        loop {
            let result = acquire(locks, group.kind).await;
            let (Err(_), Wait::Polls(longest)) = (&result, group.wait) else { return result };

            self.testbed.pause(part_of(longest, self.poll_dice.random())).await;
        }
    }

    async fn pause_until(&self, moment: Duration) {
        let left = moment.saturating_sub(self.testbed.elapsed());
        if !left.is_zero() {
            self.testbed.pause(left).await;
        }
    }
}

async fn acquire(locks: &Locks, kind: Kind) -> Result<Vec<LockGuard>, AcquireError> {
    let guard = match kind {
        Kind::Lock => locks.lock(NAME).acquire().await?,
        Kind::Reader => locks.lock(NAME).shared().acquire().await?,
        Kind::Permits(permits) => locks.semaphore(NAME, permits).acquire().await?.into_guard(),
        Kind::Names(count) => {
            return Lock::acquire_all((0..count).map(|index| locks.lock(format!("name-{index}")))).await;
        }
    };
    Ok(vec![guard])
}
