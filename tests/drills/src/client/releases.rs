//! Releases locks and resigns leaderships throughout an event, and checks that a rival gets each
//! name.

use std::time::Duration;

use anyhow::Result;
use redlock::{Leadership, LockGuard, Locks};
use tokio::time::sleep;

use crate::load::{Load, SETUP_LIMIT, WAIT_LIMIT};

const RELEASE_INTERVAL: Duration = Duration::from_millis(150);
/// The rival comes when the failover is over. An old master could grant a name that the new one
/// still has.
const RIVAL_DELAY: Duration = Duration::from_secs(2);

/// A lock and a leadership. Their TTL outlasts the round, so only a release frees them.
pub(crate) struct Pair {
    number: u32,
    guard: LockGuard,
    leadership: Leadership,
}

impl Pair {
    pub(crate) async fn acquire(locks: &Locks, number: u32) -> Result<Self> {
        let lock = locks.lock(lock_name(number)).ttl(locks.max_ttl()).wait_at_most(SETUP_LIMIT);
        let election = locks.election(election_name(number)).ttl(locks.max_ttl()).wait_at_most(SETUP_LIMIT);
        Ok(Self { number, guard: lock.acquire().await?, leadership: election.campaign().await? })
    }

    pub(crate) async fn pass_to(mut self, rival: Locks, load: Load) {
        let lock_name = lock_name(self.number);
        let election_name = election_name(self.number);
        sleep(RELEASE_INTERVAL * self.number).await;

        // A release that reports an error must still be repeated in the background.
        load.report(&format!("releasing {lock_name}"));
        load.report(&format!("releasing {election_name}"));
        tokio::spawn(async move { tokio::join!(self.guard.release(), self.leadership.resign()) });
        sleep(RIVAL_DELAY).await;

        let lock = rival.lock(&lock_name).wait_at_most(WAIT_LIMIT);
        let election = rival.election(&election_name).wait_at_most(WAIT_LIMIT);
        let (guard, leadership) = tokio::join!(lock.acquire(), election.campaign());
        if guard.is_ok() {
            load.report(&format!("freed {lock_name}"));
        }
        if leadership.is_ok() {
            load.report(&format!("freed {election_name}"));
        }
    }
}

fn lock_name(number: u32) -> String {
    format!("{{b}}released{number}")
}

fn election_name(number: u32) -> String {
    format!("{{b}}resigned{number}")
}
