//! Client processes that compete for locks, and take turns with other contenders in blocks.

pub mod client;

use std::path::Path;
use std::time::Duration;

use clap::ValueEnum as _;
use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use redlock_testkit::exclusion::{self, Hold};

use super::Result;
use super::lines::JsonProcess;
use super::progress::Progress;
use client::{Account, Order, Strategy};

/// The sleep of processes that always want the lock. Tokio's timer rounds it up, so a hold lasts
/// about 2 ms.
pub(super) const HOLD: Duration = Duration::from_millis(1);

/// Fails if two of these clients' holds of the lock `name` overlapped.
pub(super) fn check_exclusion(name: &str, accounts: &[Account]) -> Result<()> {
    let times = accounts.iter().flat_map(|account| account.holds.clone());
    let holds: Vec<_> = times.map(|time| Hold { name: name.to_owned(), time, token: None }).collect();
    Ok(exclusion::check(&holds)?)
}

/// Calls `measure` for every contender in every block, in an order drawn anew for each.
pub(super) fn in_blocks<T>(
    what: &str,
    blocks: u32,
    contenders: &mut [T],
    mut measure: impl FnMut(usize, &mut T, &mut StdRng) -> Result<()>,
) -> Result<()> {
    let mut progress = Progress::start(what, blocks);
    for block in 0..blocks {
        let mut random = StdRng::seed_from_u64(block.into());
        let mut order: Vec<_> = (0..contenders.len()).collect();
        order.shuffle(&mut random);
        for index in order {
            measure(index, &mut contenders[index], &mut random)?;
        }
        progress.step();
    }
    Ok(())
}

/// Clients of one kind, each a process of this program or of another build of it.
pub(super) struct Crowd(Vec<JsonProcess>);

impl Crowd {
    /// Returns when all are connected.
    pub(super) fn start(program: &Path, strategy: Strategy, count: usize, urls: &[String]) -> Result<Self> {
        let strategy = strategy.to_possible_value().ok_or("every strategy has a name")?;
        let words = ["contention-client", strategy.get_name()];
        let mut members = Vec::with_capacity(count);
        // One at a time: hundreds of starting processes would leave the servers no CPU time.
        for _ in 0..count {
            let mut member = JsonProcess::start(program, &words, urls)?;
            member.reply::<()>()?;
            members.push(member);
        }
        Ok(Self(members))
    }

    pub(super) fn send_all(&mut self, order: &Order) -> Result<()> {
        self.0.iter_mut().try_for_each(|member| member.tell(order))
    }

    pub(super) fn accounts(&mut self) -> Result<Vec<Account>> {
        self.0.iter_mut().map(JsonProcess::reply).collect()
    }
}
