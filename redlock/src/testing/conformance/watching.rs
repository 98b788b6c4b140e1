//! Watches on names that others have.

use futures::future::{Either, select};

use super::bench::{Bench, MOMENT};
use super::check::{TestResult, checks, demand};
use super::client::Client;
use crate::id::LockName;
use crate::node::{Effect, NodeErrorKind, Watch};

checks! {
    a_watch_on_a_free_name_completes [Notification]: "A watch on a name that is free completes soon.";
    a_watch_tells_of_a_release [Notification]: "A watch completes soon after the name was released, whoever did it.";
    a_watch_tells_of_the_end [Notification]: "A watch completes soon after the TTL has ended.";
    a_watch_is_silent_while_the_name_is_held [Notification]:
        "A watch waits while the name is held; it does not complete at once again and again.";
    watches_do_not_know_of_each_other [Notification]:
        "Several watches on one name all complete; dropping one ends that one alone.";
    a_watch_takes_nothing [Notification]: "A watch takes nothing and changes nothing.";
    without_notification_a_watch_fails [NoNotification]: "A node that does not tell when a name becomes free says so.";
}

async fn stands(client: &Client, name: &LockName) -> TestResult<Watch> {
    Ok(client.reply("a watch", client.node.clone().watch(name.clone())).await?.value)
}

async fn notified(client: &Client, watch: Watch) -> TestResult {
    client.reply("a watch on a name that has become free", watch).await.map(drop)
}

async fn a_watch_on_a_free_name_completes(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    for client in [bench.one(), bench.other()] {
        let watch = stands(client, &claim.name).await?;
        notified(client, watch).await?;
    }
    Ok(())
}

async fn a_watch_tells_of_a_release(bench: Bench) -> TestResult {
    for (holder, waiter) in [(bench.one(), bench.other()), (bench.one(), bench.one())] {
        for _ in 0..2 {
            let (claim, _) = bench.held_by(holder, bench.long()).await?;
            let watch = stands(waiter, &claim.name).await?;
            holder.release(&claim).await?;
            notified(waiter, watch).await?;
        }
        // Again on a name that was watched already, and released by a client that did not acquire it.
        let (claim, _) = bench.held_by(holder, bench.long()).await?;
        let watch = stands(waiter, &claim.name).await?;
        waiter.release(&claim).await?;
        notified(waiter, watch).await?;
        let rival = bench.rival(&claim)?;
        holder.acquire(&rival, bench.long()).await?.granted("what was released")?;
        let watch = stands(waiter, &claim.name).await?;
        holder.release(&rival).await?;
        notified(waiter, watch).await?;
    }
    Ok(())
}

async fn a_watch_tells_of_the_end(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.short()).await?;
    let watch = stands(bench.other(), &claim.name).await?;
    notified(bench.other(), watch).await
}

async fn a_watch_is_silent_while_the_name_is_held(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    // A watch may complete spuriously, but not every time.
    for _ in 0..4 {
        let watch = stands(bench.other(), &claim.name).await?;
        if let Either::Right(_) = select(watch, Box::pin(bench.sleep(MOMENT))).await {
            return bench.one().release(&claim).await.map(drop);
        }
    }
    demand!(false, "a watch that waits while the name is held"; "four that completed at once");
    Ok(())
}

async fn watches_do_not_know_of_each_other(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let first = stands(bench.other(), &claim.name).await?;
    let second = stands(bench.other(), &claim.name).await?;
    let third = stands(bench.one(), &claim.name).await?;
    drop(second);
    bench.one().release(&claim).await?;
    notified(bench.other(), first).await?;
    notified(bench.one(), third).await
}

async fn a_watch_takes_nothing(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let on_free = stands(bench.other(), &claim.name).await?;
    bench.one().acquire(&claim, bench.long()).await?.granted("a name that is watched")?;
    let on_held = stands(bench.other(), &claim.name).await?;
    bench.stays_held(&claim, "while it is watched").await?;
    bench.one().gives_back(&claim, true, "an owner keeps what is watched").await?;
    bench.stays_free(&claim, "while it is watched").await?;
    let rival = bench.rival(&claim)?;
    bench.one().acquire(&rival, bench.long()).await?.granted("a released name that is watched")?;
    drop((on_free, on_held));
    bench.one().release(&rival).await.map(drop)
}

async fn without_notification_a_watch_fails(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let watch = bench.one().node.clone().watch(claim.name).await;
    let is_refused = matches!(&watch, Err(error)
        if error.kind == NodeErrorKind::Unsupported && error.effect == Effect::None);
    demand!(is_refused, "a watch is refused as unsupported"; "{:?}", watch.map(|_| "a watch that stands"));
    Ok(())
}
