//! Shared locks.

use futures::FutureExt;

use super::check::{TestResult, checks, ensure};
use super::client::{Claim, Timed};
use super::fixture::{Fixture, MOMENT};
use crate::id::{Instant, Ttl};
use crate::node::LockMode::Shared;
use crate::node::RefusalReason::{Held, Missing, Queued};
use crate::node::{
    AcquireRequest, Blocker, ExtendRequest, QueuePlace, RaiseRequest, ReleaseRequest, Reply, RevokeRequest,
    Ticket,
};

checks! {
    readers_exclude_only_writers [Sharing]: "A name has many readers or one writer.";
    each_reader_has_its_own_expiry [Sharing]: "A reader expires alone, and no request shortens an entry.";
    a_reader_is_restored_only_beside_readers [Sharing]:
        "An extension needs the reader's own entry. A restore adds it, unless a writer has the name.";
    a_reader_yields_to_earlier_writers [Sharing]:
        "A new reader waits behind an earlier writer; without a ticket, behind any. Renewals do not.";
    readers_and_writers_use_one_counter [Sharing, Fencing]:
        "A reader's token lies between those of the writers before and after it.";
    a_reader_is_revoked_alone [Sharing, Revocation]:
        "The tombstone of a reader bars that reader and all writers, but no other reader.";
    a_shared_name_does_not_block_a_reader [Sharing]:
        "The watch of a writer completes if readers have followed it.";
}

async fn send(fixture: &Fixture, claim: &Claim, ttl: Ttl) -> TestResult<Timed<Reply>> {
    fixture.one().send_acquire(AcquireRequest { mode: Shared, ..fixture.fenced(claim, ttl) }).await
}

/// A new reader of the name of `claim`.
async fn reader(fixture: &Fixture, claim: &Claim, ttl: Ttl) -> TestResult<Claim> {
    let reader = fixture.rival(claim)?;
    send(fixture, &reader, ttl).await?.granted("a reader without a writer")?;
    Ok(reader)
}

async fn extend(fixture: &Fixture, claim: &Claim) -> TestResult<Timed<Reply>> {
    let extension = fixture.one().extension(claim, fixture.short());
    fixture.one().send_extend(ExtendRequest { mode: Shared, ..extension }).await
}

async fn restore(fixture: &Fixture, claim: &Claim) -> TestResult<Timed<Reply>> {
    let extension = fixture.one().extension(claim, fixture.long());
    fixture.one().send_extend(ExtendRequest { mode: Shared, restore: true, ..extension }).await
}

async fn raise(fixture: &Fixture, claim: &Claim, counter: u64) -> TestResult<Timed<Reply>> {
    let request = fixture.one().raising(claim, fixture.long(), counter);
    fixture.one().send_raise(RaiseRequest { mode: Shared, ..request }).await
}

async fn release(fixture: &Fixture, claim: &Claim, had_entry: bool) -> TestResult {
    let request =
        ReleaseRequest { mode: Shared, ..ReleaseRequest::new(claim.name.clone(), claim.owner, None) };
    let released = fixture.one().reply("a release", fixture.one().node().release(request)).await?.value;
    ensure!(released.was_held == had_entry, "a release finds only the reader's own entry"; "{released:?}");
    Ok(())
}

async fn readers_exclude_only_writers(fixture: Fixture) -> TestResult {
    let writer = fixture.claim()?;
    let ttl = fixture.long();
    let readers = [reader(&fixture, &writer, ttl).await?, reader(&fixture, &writer, ttl).await?];

    for reader in &readers {
        fixture
            .other()
            .acquire(&writer, ttl)
            .await?
            .refused(Held, "a writer while a reader holds the name")?;
        release(&fixture, reader, true).await?;
        release(&fixture, reader, false).await?;
    }

    fixture.other().acquire(&writer, ttl).await?.granted("a writer after the last reader")?;
    send(&fixture, &readers[0], ttl).await?.refused(Held, "a reader while a writer holds the name")?;
    release(&fixture, &readers[0], false).await
}

async fn each_reader_has_its_own_expiry(fixture: Fixture) -> TestResult {
    let long = reader(&fixture, &fixture.claim()?, fixture.long()).await?;
    extend(&fixture, &long).await?.granted("a shorter extension")?;
    let short = reader(&fixture, &long, fixture.short()).await?;

    fixture.sleep(fixture.short().get() + MOMENT).await;
    let readers = fixture.other().inspect(&long.name).await?.value.readers;
    let is_alone = matches!(&readers[..], [entry] if entry.owner == (&long.owner).into());
    ensure!(is_alone, "only the reader with the long TTL"; "{readers:?}");
    extend(&fixture, &short).await?.refused(Missing, "an expired reader")?;

    reader(&fixture, &long, fixture.short()).await?;
    release(&fixture, &long, true).await?;
    fixture.becomes_free(&long, "the name expires with its last reader").await
}

async fn a_reader_is_restored_only_beside_readers(fixture: Fixture) -> TestResult {
    let (writer, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    restore(&fixture, &fixture.rival(&writer)?)
        .await?
        .refused(Held, "a restore while a writer holds the name")?;
    fixture.one().release(&writer).await?;

    for reader in [fixture.rival(&writer)?, fixture.rival(&writer)?] {
        extend(&fixture, &reader).await?.refused(Missing, "an extension without an entry")?;
        restore(&fixture, &reader).await?.granted("a restore without a writer")?;
        extend(&fixture, &reader).await?.granted("the extension of a restored reader")?;
    }
    Ok(())
}

async fn a_reader_yields_to_earlier_writers(fixture: Fixture) -> TestResult {
    let first = reader(&fixture, &fixture.claim()?, fixture.long()).await?;
    let writer = Ticket::new(2, 0);
    let [earlier, later, last] = [1, 3, 4].map(|rank| Ticket::new(rank, 0).with_mode(Shared));
    let since = fixture.now();

    enqueue(&fixture, &first, writer).await?.refused(Held, "a writer while a reader holds the name")?;
    let reply = enqueue(&fixture, &first, later).await?;
    expect_queued(&fixture, since, reply, "a reader behind a writer")?;
    let reply = send(&fixture, &fixture.rival(&first)?, fixture.long()).await?;
    expect_queued(&fixture, since, reply, "a reader without a ticket")?;

    enqueue(&fixture, &first, earlier).await?.granted("a reader ahead of the writer")?;
    extend(&fixture, &first).await?.granted("a renewal while a writer waits")?;

    let place = QueuePlace::new(first.name.clone(), writer);
    fixture.one().reply("a leave", fixture.one().node().leave_queue(place)).await?;
    enqueue(&fixture, &first, last).await?.granted("a reader behind a reader")?;

    let reply = enqueue(&fixture, &first, Ticket::new(5, 0)).await?;
    expect_queued(&fixture, since, reply, "a writer behind a waiting reader")
}

/// Asks for the name of `claim` as a new owner with this ticket.
async fn enqueue(fixture: &Fixture, claim: &Claim, ticket: Ticket) -> TestResult<Timed<Reply>> {
    let mut request = fixture.fenced(&fixture.rival(claim)?, fixture.long());
    request.mode = ticket.mode();
    request.place = Some(QueuePlace::new(claim.name.clone(), ticket));
    fixture.one().send_acquire(request).await
}

/// Checks that the queue has refused a request, unless its entries may have expired since then.
fn expect_queued(fixture: &Fixture, since: Instant, reply: Timed<Reply>, who: &str) -> TestResult {
    if fixture.may_have_left_queue(since) {
        return Ok(());
    }

    reply.refused(Queued, who).map(drop)
}

async fn readers_and_writers_use_one_counter(fixture: Fixture) -> TestResult {
    // This keeps the counter ahead of the clock, so that hints do not hide a missing step.
    const LEAD: u64 = 60_000_000;

    let client = fixture.one();
    let ttl = fixture.long();
    let (writer, first) = fixture.counted(ttl).await?;
    let before = client.raise(&writer, ttl, first + LEAD).await?.granted("a raise")?.counter()?;
    client.release(&writer).await?;

    let reader = fixture.rival(&writer)?;
    raise(&fixture, &reader, before + 9).await?.refused(Missing, "a raise without an entry")?;

    for _ in 0..2 {
        let token = send(&fixture, &reader, ttl).await?.granted("a reader")?.counter()?;
        ensure!(token == before + 1, "the next token, also for a repeated request"; "{token} after {before}");
    }

    raise(&fixture, &reader, before + 9).await?.granted("the raise of a reader")?;
    release(&fixture, &reader, true).await?;

    let after = client.send_acquire(fixture.fenced(&writer, ttl)).await?.granted("a writer")?.counter()?;
    ensure!(after > before + 9, "a token above that of the reader"; "{after}");
    Ok(())
}

async fn a_reader_is_revoked_alone(fixture: Fixture) -> TestResult {
    let client = fixture.other();
    let writer = fixture.claim()?;
    let ttl = fixture.long();
    let kept = reader(&fixture, &writer, ttl).await?;
    let stored = reader(&fixture, &writer, ttl).await?;

    for (revoked, lasts) in [(&stored, fixture.short()), (&fixture.rival(&writer)?, ttl)] {
        let request = RevokeRequest::new(writer.name.clone(), revoked.owner, lasts, client.in_time());
        let revocation = client.node().revoke(RevokeRequest { mode: Shared, ..request });
        client.reply("a revocation", revocation).await?.granted("the revocation of a reader")?;

        fixture.sleep(fixture.short().get() + MOMENT).await;
        let refusal = restore(&fixture, revoked).await?.refused(Held, "a revoked reader")?.value;
        ensure!(refusal.owner == Some((&revoked.owner.tombstone()).into()), "its tombstone"; "{refusal:?}");
        release(&fixture, revoked, false).await?;
    }

    release(&fixture, &kept, true).await?;
    client.acquire(&writer, ttl).await?.refused(Held, "a writer beside a tombstone")?;
    reader(&fixture, &writer, ttl).await.map(drop)
}

async fn a_shared_name_does_not_block_a_reader(fixture: Fixture) -> TestResult {
    let (writer, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let client = fixture.other();

    let mut early = client.watch_blocker(Blocker::Writer(writer.name.clone())).await?;
    let is_silent = (&mut early).now_or_never().is_none();
    ensure!(is_silent, "no notification while a writer holds it"; "a notification");

    fixture.one().release(&writer).await?;
    reader(&fixture, &writer, fixture.long()).await?;
    client.reply("a notification", early).await?;

    let late = client.watch_blocker(Blocker::Writer(writer.name.clone())).await?;
    client.reply("a notification for a shared name", late).await.map(drop)
}
