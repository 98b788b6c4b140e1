//! The wait queue.

use futures::FutureExt;

use super::bench::{Bench, MOMENT};
use super::check::{TestResult, checks, demand};
use super::client::Claim;
use crate::id::Ttl;
use crate::node::{Blocker, QueuePlace, Refusal, RefusalReason, Reply, Ticket};

checks! {
    waiters_are_served_by_ticket [WaitQueue]:
        "A node refuses a ticket while an earlier one waits, whichever arrived first.";
    an_acquire_without_a_ticket_ignores_the_queue [WaitQueue]: "The queue refuses only requests with a place.";
    an_entry_expires [WaitQueue]: "An entry that is not refreshed stops blocking later tickets.";
    leaving_notifies_the_waiter_behind [WaitQueue]:
        "The watch of an earlier waiter completes when it leaves, or if it has left.";
}

fn place(claim: &Claim, rank: u64) -> QueuePlace {
    QueuePlace::new(claim.name.clone(), Ticket::new(rank, 0))
}

/// Asks for the name of `claim` as a new owner with this rank. Returns the refusal, if any.
async fn send(bench: &Bench, claim: &Claim, rank: u64, ttl: Ttl) -> TestResult<Option<Refusal>> {
    let mut request = bench.fenced(&bench.rival(claim)?, ttl);
    request.place = Some(place(claim, rank));
    Ok(match bench.one().send_acquire(request).await?.value {
        Reply::Granted(_) => None,
        Reply::Refused(refusal) => Some(refusal),
    })
}

async fn leave(bench: &Bench, claim: &Claim, rank: u64) -> TestResult {
    let client = bench.one();
    client.reply("a leave", client.node.clone().leave_queue(place(claim, rank))).await.map(drop)
}

/// A free name whose queue has these ranks.
async fn queue_of(bench: &Bench, ranks: &[u64], ttl: Ttl) -> TestResult<Claim> {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    for &rank in ranks {
        demand!(send(bench, &claim, rank, ttl).await?.is_some(), "a held name is refused"; "a grant");
    }
    bench.one().release(&claim).await?;
    Ok(claim)
}

async fn waiters_are_served_by_ticket(bench: Bench) -> TestResult {
    let since = bench.now();
    let claim = queue_of(&bench, &[3, 1, 2], bench.long()).await?;
    for ahead in [2, 1] {
        let refusal = send(&bench, &claim, 3, bench.long()).await?;
        if bench.may_have_left_queue(since) {
            return Ok(());
        }
        let named = refusal
            .as_ref()
            .filter(|refusal| refusal.reason == RefusalReason::Queued)
            .and_then(|refusal| refusal.ahead);
        demand!(named == Some(Ticket::new(ahead, 0)), "a refusal that names the nearest ticket"; "{refusal:?}");
        leave(&bench, &claim, ahead).await?;
    }
    send(&bench, &claim, 4, bench.long()).await?;
    let refusal = send(&bench, &claim, 3, bench.long()).await?;
    if bench.may_have_left_queue(since) {
        return Ok(());
    }
    demand!(refusal.is_none(), "a grant for the first ticket"; "{refusal:?}");
    let waiters = bench.other().inspect(&claim.name).await?.value.waiters;
    let is_right = waiters == 1 || bench.may_have_left_queue(since);
    demand!(is_right, "one waiter behind the holder"; "{waiters}");
    Ok(())
}

async fn an_acquire_without_a_ticket_ignores_the_queue(bench: Bench) -> TestResult {
    let claim = bench.rival(&queue_of(&bench, &[1], bench.long()).await?)?;
    bench.other().acquire(&claim, bench.long()).await?.granted("a free name, without a ticket")?;
    bench.other().release(&claim).await.map(drop)
}

async fn an_entry_expires(bench: Bench) -> TestResult {
    let claim = queue_of(&bench, &[1, 2], bench.short()).await?;
    bench.sleep(QueuePlace::lifetime(bench.short()) + MOMENT).await;
    let refusal = send(&bench, &claim, 3, bench.short()).await?;
    demand!(refusal.is_none(), "a grant after the earlier entries have expired"; "{refusal:?}");
    Ok(())
}

async fn leaving_notifies_the_waiter_behind(bench: Bench) -> TestResult {
    let since = bench.now();
    let claim = queue_of(&bench, &[1], bench.long()).await?;
    let client = bench.other();
    let watch =
        || client.reply("a watch", client.node.clone().watch_blocker(Blocker::Waiter(place(&claim, 1))));
    let mut early = watch().await?.value;
    let is_silent = (&mut early).now_or_never().is_none();
    if bench.may_have_left_queue(since) {
        return Ok(());
    }
    demand!(is_silent, "no notification while the ticket waits"; "a notification");
    leave(&bench, &claim, 1).await?;
    client.reply("a notification", early).await?;
    client.reply("a notification of an earlier leave", watch().await?.value).await.map(drop)
}
