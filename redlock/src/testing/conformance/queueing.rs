//! The wait queue.

use futures::FutureExt;

use super::check::{TestResult, checks, ensure};
use super::client::Claim;
use super::fixture::{Fixture, MOMENT};
use crate::id::Ttl;
use crate::node::{Blocker, QueuePlace, Refusal, RefusalReason, Reply, Ticket};

checks! {
    waiters_are_served_by_ticket [WaitQueue]:
        "A node refuses a ticket while an earlier one waits, whichever arrived first.";
    an_acquire_without_a_ticket_ignores_the_queue [WaitQueue]:
        "The queue refuses only requests with a place.";
    an_entry_expires [WaitQueue]: "An entry that is not refreshed stops blocking later tickets.";
    leaving_notifies_the_waiter_behind [WaitQueue]:
        "The watch of an earlier waiter completes when it leaves, or if it has left.";
}

fn place(claim: &Claim, rank: u64) -> QueuePlace {
    QueuePlace::new(claim.name.clone(), Ticket::new(rank, 0))
}

/// Asks for the name of `claim` as a new owner with this rank. Returns the refusal, if any.
async fn send(fixture: &Fixture, claim: &Claim, rank: u64, ttl: Ttl) -> TestResult<Option<Refusal>> {
    let mut request = fixture.fenced(&fixture.rival(claim)?, ttl);
    request.place = Some(place(claim, rank));
    Ok(match fixture.one().send_acquire(request).await?.value {
        Reply::Granted(_) => None,
        Reply::Refused(refusal) => Some(refusal),
    })
}

async fn leave(fixture: &Fixture, claim: &Claim, rank: u64) -> TestResult {
    let client = fixture.one();
    client.reply("a leave", client.node().leave_queue(place(claim, rank))).await.map(drop)
}

/// A free name whose queue has these ranks.
async fn queue_of(fixture: &Fixture, ranks: &[u64], ttl: Ttl) -> TestResult<Claim> {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    for &rank in ranks {
        ensure!(send(fixture, &claim, rank, ttl).await?.is_some(), "a held name is refused"; "a grant");
    }

    fixture.one().release(&claim).await?;
    Ok(claim)
}

async fn waiters_are_served_by_ticket(fixture: Fixture) -> TestResult {
    let since = fixture.now();
    let claim = queue_of(&fixture, &[3, 1, 2], fixture.long()).await?;

    for ahead in [2, 1] {
        let refusal = send(&fixture, &claim, 3, fixture.long()).await?;
        if fixture.may_have_left_queue(since) {
            return Ok(());
        }

        let named = match &refusal {
            Some(refusal) if refusal.reason == RefusalReason::Queued => refusal.ahead,
            _ => None,
        };
        ensure!(named == Some(Ticket::new(ahead, 0)), "a refusal that names the nearest ticket";
            "{refusal:?}");
        leave(&fixture, &claim, ahead).await?;
    }

    send(&fixture, &claim, 4, fixture.long()).await?;
    let refusal = send(&fixture, &claim, 3, fixture.long()).await?;
    if fixture.may_have_left_queue(since) {
        return Ok(());
    }
    ensure!(refusal.is_none(), "a grant for the first ticket"; "{refusal:?}");

    let waiters = fixture.other().inspect(&claim.name).await?.value.waiters;
    let is_right = waiters == 1 || fixture.may_have_left_queue(since);
    ensure!(is_right, "one waiter behind the holder"; "{waiters}");
    Ok(())
}

async fn an_acquire_without_a_ticket_ignores_the_queue(fixture: Fixture) -> TestResult {
    let claim = fixture.rival(&queue_of(&fixture, &[1], fixture.long()).await?)?;
    fixture.other().acquire(&claim, fixture.long()).await?.granted("a free name, without a ticket")?;
    fixture.other().release(&claim).await.map(drop)
}

async fn an_entry_expires(fixture: Fixture) -> TestResult {
    let claim = queue_of(&fixture, &[1, 2], fixture.short()).await?;
    fixture.sleep(QueuePlace::lifetime(fixture.short()) + MOMENT).await;
    let refusal = send(&fixture, &claim, 3, fixture.short()).await?;
    ensure!(refusal.is_none(), "a grant after the earlier entries have expired"; "{refusal:?}");
    Ok(())
}

async fn leaving_notifies_the_waiter_behind(fixture: Fixture) -> TestResult {
    let since = fixture.now();
    let claim = queue_of(&fixture, &[1], fixture.long()).await?;
    let client = fixture.other();

    let mut early = client.watch_blocker(Blocker::Waiter(place(&claim, 1))).await?;
    let is_silent = (&mut early).now_or_never().is_none();
    if fixture.may_have_left_queue(since) {
        return Ok(());
    }
    ensure!(is_silent, "no notification while the ticket waits"; "a notification");

    leave(&fixture, &claim, 1).await?;
    client.reply("a notification", early).await?;

    let late = client.watch_blocker(Blocker::Waiter(place(&claim, 1))).await?;
    client.reply("a notification of an earlier leave", late).await.map(drop)
}
