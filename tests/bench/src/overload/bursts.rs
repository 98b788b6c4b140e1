//! Counts the held locks that a burst of the same client costs.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use redlock::Locks;
use tokio::time::{sleep, timeout};

use super::bystander::LEADER_TTL;
use super::{LAYOUTS, Layout};
use crate::Result;
use crate::figures::part_of;
use crate::layout::SyncedFleet;
use crate::progress::Progress;

/// The locks that are held during each burst.
const HELD: usize = 20;
/// The locks of a burst need no renewal while it lasts.
const TTL: Duration = Duration::from_secs(30);
/// The calls that are left after this time are cancelled.
const LIMIT: Duration = Duration::from_secs(4);
/// The time from the start of a burst to the death of a node.
const DEATH: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum Burst {
    Acquires,
    Releases,
    Queries,
}

/// Runs each kind of burst on each layout, with and without a death, and describes the losses.
pub(super) async fn describe(size: u32) -> Result<String> {
    let kinds = [Burst::Acquires, Burst::Releases, Burst::Queries];
    let (mut held, mut lost, mut details) = (0, 0, String::new());
    let mut progress = Progress::start("bursts", 2 * kinds.len());
    for (burst, has_death) in kinds.into_iter().flat_map(|burst| [(burst, false), (burst, true)]) {
        let fleets = try_join_all(LAYOUTS.iter().map(Layout::start)).await?;
        let losses =
            try_join_all(fleets.iter().map(|fleet| count_losses(fleet, burst, size, has_death))).await?;
        for (layout, count) in LAYOUTS.iter().zip(losses) {
            (held, lost) = (held + HELD, lost + count);
            if count > 0 {
                let death = if has_death { ", with a death" } else { "" };
                details += &format!(" {burst:?}, {}{death}: {count}.", layout.name);
            }
        }
        progress.step();
    }
    Ok(format!(
        "**Bursts** of {size} acquires, releases or queries ran on each layout, with and without a fast node's death. \
         The client held other locks with a TTL of {LEADER_TTL:?}, and lost {}.{details}",
        part_of(lost, held)
    ))
}

async fn count_losses(
    (fleet, locks): &(SyncedFleet, Locks),
    burst: Burst,
    size: u32,
    has_death: bool,
) -> Result<usize> {
    let held = (0..HELD).map(|index| locks.lock(format!("held:{index}")).ttl(LEADER_TTL).acquire());
    let held = try_join_all(held).await?;
    let names = || (0..size).map(|index| format!("burst:{index}"));
    let acquire_all =
        || try_join_all(names().map(|name| locks.lock(name).ttl(TTL).wait_at_most(TTL).acquire()));
    let guards = if let Burst::Releases = burst { acquire_all().await? } else { Vec::new() };
    let calls = async {
        match burst {
            Burst::Acquires => drop(acquire_all().await),
            Burst::Releases => drop(guards),
            Burst::Queries => drop(join_all(names().map(|name| locks.look(name))).await),
        }
    };
    let death = async {
        sleep(DEATH).await;
        if has_death {
            fleet.servers.server(0).kill();
        }
    };
    let _ = tokio::join!(timeout(LIMIT, calls), death);
    sleep(LEADER_TTL).await;
    Ok(held.iter().filter(|guard| !guard.is_valid()).count())
}
