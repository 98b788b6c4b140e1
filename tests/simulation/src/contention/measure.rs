//! Makes the calls of a workload, on virtual or on real time.

use std::cell::RefCell;
use std::iter::repeat_n;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{Either, join_all, select};
use futures::stream::FuturesUnordered;
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{AcquireError, Lock, LockGuard, Locks, LocksBuilder};

use super::{Figures, Group, Kind, Store, Wait, Workload};

const NAME: &str = "name-0";

pub trait Clock {
    /// The time since any fixed moment.
    fn elapsed(&self) -> Duration;

    fn pause(&self, duration: Duration) -> impl Future<Output = ()>;
}

impl Workload {
    /// The group of each client, with its index.
    pub fn clients(&self) -> impl Iterator<Item = (usize, &Group)> {
        self.groups
            .iter()
            .enumerate()
            .flat_map(|(index, group)| repeat_n((index, group), group.clients as usize))
    }

    /// The settings of a client, without its nodes.
    pub fn builder(&self, group: &Group) -> LocksBuilder {
        let builder = Locks::builder().wait_queue(self.store == Store::Redis);
        match group.wait {
            Wait::Unlimited => builder,
            Wait::AtMost(limit) => builder.wait_at_most(limit),
            Wait::Retries(retries) => builder.retries(retries),
        }
    }

    /// Runs the tasks of all [clients](Self::clients), and returns the figures of each group.
    pub async fn run(
        &self,
        clock: &impl Clock,
        clients: &[Locks],
        duration: Duration,
        seed: u64,
    ) -> Vec<Figures> {
        let dice = VirtualEnv::new(seed);
        let figures = vec![RefCell::default(); self.groups.len()];

        let tasks = FuturesUnordered::new();
        for ((index, group), locks) in self.clients().zip(clients) {
            for _ in 0..group.tasks {
                tasks.push(take_turns(clock, &dice, locks, group, duration, &figures[index]));
            }
        }

        tasks.collect::<()>().await;
        figures.iter().map(RefCell::take).collect()
    }
}

async fn take_turns(
    clock: &impl Clock,
    dice: &VirtualEnv,
    locks: &Locks,
    group: &Group,
    duration: Duration,
    figures: &RefCell<Figures>,
) {
    let start = clock.elapsed();
    let end = start + duration;

    for call in 0.. {
        pause_until(clock, end.min(start + group.start_of(call, dice.random()))).await;

        let began = clock.elapsed();
        let ending = pin!(pause_until(clock, end));
        let acquiring = pin!(acquire(locks, group.kind));
        let outcome = select(ending, acquiring).await;
        let longest_wait = figures.borrow().longest_wait.max(clock.elapsed() - began);
        figures.borrow_mut().longest_wait = longest_wait;

        let Either::Right((result, _)) = outcome else { return };
        let Ok(guards) = result else {
            figures.borrow_mut().failed += 1;
            continue;
        };

        figures.borrow_mut().turns += 1;
        clock.pause(group.hold).await;
        if group.awaits_release {
            join_all(guards.into_iter().map(LockGuard::finish)).await;
        }
    }
}

async fn pause_until(clock: &impl Clock, moment: Duration) {
    // A real timer would round a pause of zero up.
    let left = moment.saturating_sub(clock.elapsed());
    if !left.is_zero() {
        clock.pause(left).await;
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
