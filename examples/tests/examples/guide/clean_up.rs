//! The rule of `docs/elections.md` for the clean-up of a leader, with its numbers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use redlock::backend::memory::MemoryNode;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::{Locks, Term};
use tokio::time::sleep;

const CLEAN_UP: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, PartialEq)]
enum Event {
    Outage,
    Shutdown,
    ShutdownInOutage,
}

/// Whether a clean-up of this length ends within the validity.
async fn cleans_up(event: Event, needed: Duration) -> Result<bool> {
    let env = redlock::testing::tokio_env();
    let node = FaultyNode::new(MemoryNode::new("memory", env.clone()), env.clone());
    let locks = Locks::builder().node(node.clone()).env(env).build().await?;

    let limit = Duration::from_secs(9);
    let ttl = Duration::from_secs(24);
    let election = locks.election("scheduler").ttl(ttl).stop_margin(limit);
    assert_eq!((limit, ttl), (CLEAN_UP * 3 / 2, CLEAN_UP * 4));

    let is_done = &AtomicBool::new(false);
    let work = |term: Term| async move {
        term.stop_requested().await;
        sleep(needed).await;
        is_done.store(term.is_valid(), Ordering::SeqCst);
        anyhow::Ok(())
    };
    let stop = async {
        sleep(ttl).await;
        if event != Event::Shutdown {
            node.set(Fault::refuse());
        }
        if event == Event::Outage {
            sleep(ttl).await;
        }
        locks.shutdown(2 * limit).await
    };

    let (result, _) = tokio::join!(election.keep_running(work), stop);
    result?;
    Ok(is_done.load(Ordering::SeqCst))
}

#[tokio::test(start_paused = true)]
async fn rule_leaves_time_for_the_clean_up() -> Result<()> {
    assert!(cleans_up(Event::Outage, CLEAN_UP).await?);
    assert!(cleans_up(Event::Shutdown, CLEAN_UP).await?);
    assert!(cleans_up(Event::ShutdownInOutage, CLEAN_UP).await?);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn outage_leaves_three_quarters_of_the_limit() -> Result<()> {
    assert!(cleans_up(Event::Outage, Duration::from_millis(6_700)).await?);
    assert!(!cleans_up(Event::Outage, Duration::from_millis(6_800)).await?);
    Ok(())
}
