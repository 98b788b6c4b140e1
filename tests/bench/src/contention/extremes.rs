//! The wait queue with dead waiters, and with far more waiters than it stores.

use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock::Locks;

use super::client::{Account, Order, Strategy};
use super::{Crowd, NODES, Stage, check_exclusion};
use crate::Result;
use crate::lines::JsonProcess;
use crate::progress::Progress;
use crate::stats::{Ratio, median};
use crate::usage::Served;

/// The time that waiters get to join the queue and to refresh their entries.
const SETTLE: Duration = Duration::from_secs(1);

impl Stage<'_> {
    /// Describes both measurements.
    pub(super) fn extremes(&self) -> Result<String> {
        let locks = block_on(Locks::builder().nodes(self.urls.clone()).build())?;
        Ok(format!("{} {}", self.killed_waiters(&locks)?, self.flood(&locks)?))
    }

    /// The largest number of processes in the table.
    fn usual_count(&self) -> u16 {
        self.effort.processes.iter().copied().max().unwrap_or(2)
    }

    fn killed_waiters(&self, locks: &Locks) -> Result<String> {
        let count = self.usual_count();
        let lock = locks.lock("killed");
        let guard = block_on(lock.acquire())?;
        let mut crowd = Crowd::start(Strategy::Queue, count.into(), &self.urls)?;
        crowd.send_all(&Order::Acquire { name: "killed".into() })?;
        std::thread::sleep(SETTLE);
        crowd.0.iter_mut().for_each(JsonProcess::kill);
        block_on(guard.release())?;
        let released = Instant::now();
        drop(block_on(lock.acquire())?);
        Ok(format!(
            "After {count} waiters were killed, the free lock was idle for {:.1?}.",
            released.elapsed()
        ))
    }

    /// Compares the time of a turn in a usual queue and in a very long one.
    fn flood(&self, locks: &Locks) -> Result<String> {
        let counts = [self.usual_count().min(self.effort.flood), self.effort.flood];
        let program = std::env::current_exe()?;
        // At the same priority, each server would get the share of one client: too little to reply
        // in time.
        let mut crowd = Crowd::start_with(
            &program,
            Strategy::Queue,
            &["--low-priority"],
            self.effort.flood.into(),
            &self.urls,
        )?;
        let bystander = block_on(locks.lock("bystander").ttl(Duration::from_secs(3)).acquire())?;
        let (mut millis, mut scripts) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        let mut progress = Progress::start("long queue", self.effort.blocks);
        for block in 0..self.effort.blocks as usize {
            for side in [block % 2, (block + 1) % 2] {
                let turn = self.drain(locks, &mut crowd.0[..counts[side].into()])?;
                millis[side].push(turn.millis);
                scripts[side].push(turn.scripts);
            }
            progress.step();
        }
        let ([few, many], ratio) = (counts, Ratio::told(Ratio::paired(&millis[1], &millis[0])));
        let [millis, scripts] = [millis, scripts].map(|sides| sides.map(|blocks| median(&blocks)));
        Ok(format!(
            "A turn took {:.2} ms when {few} of {many} connected processes waited, and {:.2} ms when all did: {ratio} times as long. \
             It cost a node {:.1} and {:.1} script calls, including the periodic checks of all connected clients, \
             so these counts grow with the duration of a turn. Another lock with a TTL of 3 s was {} meanwhile. The waiters arrived {:?} apart, \
             and ran at a lower priority than the servers and that holder.",
            millis[0],
            millis[1],
            scripts[0],
            scripts[1],
            bystander
                .lost()
                .now_or_never()
                .flatten()
                .map_or("kept".to_owned(), |reason| format!("lost ({reason})")),
            self.effort.arrival_gap
        ))
    }

    /// Lets processes wait behind a holder, and measures from its release until each has had the
    /// lock.
    fn drain(&self, locks: &Locks, waiters: &mut [JsonProcess]) -> Result<TurnCost> {
        let guard = block_on(locks.lock("flood").acquire())?;
        let order = Order::Together { name: "flood".into(), tasks: 1 };
        for waiter in &mut *waiters {
            waiter.tell(&order)?;
            std::thread::sleep(self.effort.arrival_gap);
        }
        let count = waiters.len() as f64;
        std::thread::sleep(SETTLE.mul_f64(count / 500.0));
        let before = Served::by_all(&self.fleet)?;
        let released = Instant::now();
        block_on(guard.release())?;
        let accounts: Vec<Account> = waiters.iter_mut().map(JsonProcess::reply).collect::<Result<_>>()?;
        let millis = released.elapsed().as_secs_f64() * 1e3 / count;
        check_exclusion("flood", &accounts)?;
        Ok(TurnCost {
            millis,
            scripts: Served::by_all(&self.fleet)?.since(before, count * NODES as f64).scripts,
        })
    }
}

struct TurnCost {
    millis: f64,
    /// The script calls on one node.
    scripts: f64,
}
