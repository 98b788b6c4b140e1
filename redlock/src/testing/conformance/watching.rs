//! Watches on names that others have.

use futures::future::{Either, select};

use super::check::{TestResult, Violation, checks, ensure};
use super::client::Client;
use super::fixture::{Fixture, MOMENT};
use crate::id::LockName;
use crate::node::{Effect, NodeErrorKind, Watch};

checks! {
    a_watch_on_a_free_name_completes [Notification]: "A watch on a name that is free completes soon.";
    a_watch_tells_of_a_release [Notification]:
        "A watch completes soon after the name was released, whoever did it.";
    a_watch_tells_of_the_end [Notification]: "A watch completes soon after the TTL has ended.";
    a_watch_is_silent_while_the_name_is_held [Notification]:
        "A watch waits while the name is held; it does not complete at once again and again.";
    watches_do_not_know_of_each_other [Notification]:
        "Several watches on one name all complete; dropping one ends that one alone.";
    a_watch_takes_nothing [Notification]: "A watch takes nothing and changes nothing.";
    without_notification_a_watch_fails [NoNotification]:
        "A node that does not tell when a name becomes free says so.";
}

async fn set_watch(client: &Client, name: &LockName) -> TestResult<Watch> {
    Ok(client.reply("a watch", client.node().watch(name.clone())).await?.value)
}

async fn notified(client: &Client, watch: Watch) -> TestResult {
    client.reply("a watch on a name that has become free", watch).await.map(drop)
}

async fn a_watch_on_a_free_name_completes(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    for client in [fixture.one(), fixture.other()] {
        let watch = set_watch(client, &claim.name).await?;
        notified(client, watch).await?;
    }
    Ok(())
}

async fn a_watch_tells_of_a_release(fixture: Fixture) -> TestResult {
    for (holder, waiter) in [(fixture.one(), fixture.other()), (fixture.one(), fixture.one())] {
        for _ in 0..2 {
            let (claim, _) = fixture.held_by(holder, fixture.long()).await?;
            let watch = set_watch(waiter, &claim.name).await?;
            holder.release(&claim).await?;
            notified(waiter, watch).await?;
        }

        // Again on a name that was watched already, and released by a client that did not acquire
        // it.
        let (claim, _) = fixture.held_by(holder, fixture.long()).await?;
        let watch = set_watch(waiter, &claim.name).await?;
        waiter.release(&claim).await?;
        notified(waiter, watch).await?;

        let rival = fixture.rival(&claim)?;
        holder.acquire(&rival, fixture.long()).await?.granted("a released name")?;
        let watch = set_watch(waiter, &claim.name).await?;
        holder.release(&rival).await?;
        notified(waiter, watch).await?;
    }
    Ok(())
}

async fn a_watch_tells_of_the_end(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    let watch = set_watch(fixture.other(), &claim.name).await?;
    notified(fixture.other(), watch).await
}

async fn a_watch_is_silent_while_the_name_is_held(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;

    // A watch may complete spuriously, but not every time.
    for _ in 0..4 {
        let watch = set_watch(fixture.other(), &claim.name).await?;
        if let Either::Right(_) = select(watch, Box::pin(fixture.sleep(MOMENT))).await {
            return fixture.one().release(&claim).await.map(drop);
        }
    }

    Err(Violation::new("a watch that waits while the name is held", "four that completed at once"))
}

async fn watches_do_not_know_of_each_other(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let first = set_watch(fixture.other(), &claim.name).await?;
    let second = set_watch(fixture.other(), &claim.name).await?;
    let third = set_watch(fixture.one(), &claim.name).await?;

    drop(second);
    fixture.one().release(&claim).await?;
    notified(fixture.other(), first).await?;
    notified(fixture.one(), third).await
}

async fn a_watch_takes_nothing(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let on_free = set_watch(fixture.other(), &claim.name).await?;
    fixture.one().acquire(&claim, fixture.long()).await?.granted("a name that is watched")?;

    let on_held = set_watch(fixture.other(), &claim.name).await?;
    fixture.stays_held(&claim, "while it is watched").await?;

    fixture.one().expect_release(&claim, true, "an owner keeps what is watched").await?;
    fixture.stays_free(&claim, "while it is watched").await?;

    let rival = fixture.rival(&claim)?;
    fixture.one().acquire(&rival, fixture.long()).await?.granted("a released name that is watched")?;
    drop((on_free, on_held));
    fixture.one().release(&rival).await.map(drop)
}

async fn without_notification_a_watch_fails(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let watch = fixture.one().node().watch(claim.name).await;
    let is_refused = matches!(&watch, Err(error)
        if error.kind == NodeErrorKind::Unsupported && error.effect == Effect::None);
    ensure!(is_refused, "a watch is refused as unsupported"; "{:?}", watch.map(|_| "a watch that is still pending"));
    Ok(())
}
