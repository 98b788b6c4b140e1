//! Shared locks.

use futures::FutureExt;

use super::bench::{Bench, MOMENT};
use super::check::{TestResult, checks, demand};
use super::client::{Claim, Timed};
use crate::id::Ttl;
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
    a_shared_name_does_not_block_a_reader [Sharing]: "The watch of a writer completes if readers have followed it.";
}

async fn send(bench: &Bench, claim: &Claim, ttl: Ttl) -> TestResult<Timed<Reply>> {
    bench.one().send_acquire(AcquireRequest { mode: Shared, ..bench.fenced(claim, ttl) }).await
}

/// A new reader of the name of `claim`.
async fn reader(bench: &Bench, claim: &Claim, ttl: Ttl) -> TestResult<Claim> {
    let reader = bench.rival(claim)?;
    send(bench, &reader, ttl).await?.granted("a reader without a writer").map(|_| reader)
}

async fn extend(bench: &Bench, claim: &Claim) -> TestResult<Timed<Reply>> {
    bench
        .one()
        .send_extend(ExtendRequest { mode: Shared, ..bench.one().extension(claim, bench.short()) })
        .await
}

async fn restore(bench: &Bench, claim: &Claim) -> TestResult<Timed<Reply>> {
    let extension = bench.one().extension(claim, bench.long());
    bench.one().send_extend(ExtendRequest { mode: Shared, restore: true, ..extension }).await
}

async fn release(bench: &Bench, claim: &Claim, had_entry: bool) -> TestResult {
    let request =
        ReleaseRequest { mode: Shared, ..ReleaseRequest::new(claim.name.clone(), claim.owner, None) };
    let released = bench.one().reply("a release", bench.one().node.clone().release(request)).await?.value;
    demand!(released.was_held == had_entry, "a release finds only the reader's own entry"; "{released:?}");
    Ok(())
}

async fn readers_exclude_only_writers(bench: Bench) -> TestResult {
    let (writer, ttl) = (bench.claim()?, bench.long());
    let readers = [reader(&bench, &writer, ttl).await?, reader(&bench, &writer, ttl).await?];
    for reader in &readers {
        bench.other().acquire(&writer, ttl).await?.refused(Held, "a writer beside a reader")?;
        release(&bench, reader, true).await?;
        release(&bench, reader, false).await?;
    }
    bench.other().acquire(&writer, ttl).await?.granted("a writer after the last reader")?;
    send(&bench, &readers[0], ttl).await?.refused(Held, "a reader beside a writer")?;
    release(&bench, &readers[0], false).await
}

async fn each_reader_has_its_own_expiry(bench: Bench) -> TestResult {
    let long = reader(&bench, &bench.claim()?, bench.long()).await?;
    extend(&bench, &long).await?.granted("a shorter extension")?;
    let short = reader(&bench, &long, bench.short()).await?;
    bench.sleep(bench.short().get() + MOMENT).await;
    let readers = bench.other().inspect(&long.name).await?.value.readers;
    let is_alone = matches!(&readers[..], [entry] if entry.owner == (&long.owner).into());
    demand!(is_alone, "only the reader with the long TTL"; "{readers:?}");
    extend(&bench, &short).await?.refused(Missing, "an expired reader")?;
    reader(&bench, &long, bench.short()).await?;
    release(&bench, &long, true).await?;
    bench.becomes_free(&long, "the name expires with its last reader").await
}

async fn a_reader_is_restored_only_beside_readers(bench: Bench) -> TestResult {
    let (writer, _) = bench.held_by(bench.one(), bench.long()).await?;
    restore(&bench, &bench.rival(&writer)?).await?.refused(Held, "a restore beside a writer")?;
    bench.one().release(&writer).await?;
    for reader in [bench.rival(&writer)?, bench.rival(&writer)?] {
        extend(&bench, &reader).await?.refused(Missing, "an extension without an entry")?;
        restore(&bench, &reader).await?.granted("a restore without a writer")?;
        extend(&bench, &reader).await?.granted("the extension of a restored reader")?;
    }
    Ok(())
}

async fn a_reader_yields_to_earlier_writers(bench: Bench) -> TestResult {
    let first = reader(&bench, &bench.claim()?, bench.long()).await?;
    let place = |ticket| QueuePlace::new(first.name.clone(), ticket);
    let queue = async |ticket: Ticket| {
        let request = bench.fenced(&bench.rival(&first)?, bench.long());
        bench
            .one()
            .send_acquire(AcquireRequest { mode: ticket.mode(), place: Some(place(ticket)), ..request })
            .await
    };
    let writer = Ticket::new(2, 0);
    let [earlier, later, last] = [1, 3, 4].map(|rank| Ticket::new(rank, 0).with_mode(Shared));
    let since = bench.now();
    let waits = |reply: Timed<Reply>, who| match bench.may_have_left_queue(since) {
        true => Ok(()),
        false => reply.refused(Queued, who).map(drop),
    };
    queue(writer).await?.refused(Held, "a writer beside a reader")?;
    waits(queue(later).await?, "a reader behind a writer")?;
    waits(send(&bench, &bench.rival(&first)?, bench.long()).await?, "a reader without a ticket")?;
    queue(earlier).await?.granted("a reader ahead of the writer")?;
    extend(&bench, &first).await?.granted("a renewal while a writer waits")?;
    bench.one().reply("a leave", bench.one().node.clone().leave_queue(place(writer))).await?;
    queue(last).await?.granted("a reader behind a reader")?;
    waits(queue(Ticket::new(5, 0)).await?, "a writer behind a waiting reader")
}

async fn readers_and_writers_use_one_counter(bench: Bench) -> TestResult {
    // This keeps the counter ahead of the clock, so that hints do not hide a missing step.
    const LEAD: u64 = 60_000_000;
    let (client, ttl) = (bench.one(), bench.long());
    let (writer, first) = bench.counted(ttl).await?;
    let before = client.raise(&writer, ttl, first + LEAD).await?.granted("a raise")?.counter()?;
    client.release(&writer).await?;
    let reader = bench.rival(&writer)?;
    let raise =
        || client.send_raise(RaiseRequest { mode: Shared, ..client.raising(&reader, ttl, before + 9) });
    raise().await?.refused(Missing, "a raise without an entry")?;
    for _ in 0..2 {
        let token = send(&bench, &reader, ttl).await?.granted("a reader")?.counter()?;
        demand!(token == before + 1, "the next token, also for a repeated request"; "{token} after {before}");
    }
    raise().await?.granted("the raise of a reader")?;
    release(&bench, &reader, true).await?;
    let after = client.send_acquire(bench.fenced(&writer, ttl)).await?.granted("a writer")?.counter()?;
    demand!(after > before + 9, "a token above that of the reader"; "{after}");
    Ok(())
}

async fn a_reader_is_revoked_alone(bench: Bench) -> TestResult {
    let (client, writer, ttl) = (bench.other(), bench.claim()?, bench.long());
    let (kept, stored) = (reader(&bench, &writer, ttl).await?, reader(&bench, &writer, ttl).await?);
    for (revoked, lasts) in [(&stored, bench.short()), (&bench.rival(&writer)?, ttl)] {
        let request = RevokeRequest::new(writer.name.clone(), revoked.owner, lasts, client.in_time());
        let revocation = client.node.clone().revoke(RevokeRequest { mode: Shared, ..request });
        client.reply("a revocation", revocation).await?.granted("the revocation of a reader")?;
        bench.sleep(bench.short().get() + MOMENT).await;
        let refusal = restore(&bench, revoked).await?.refused(Held, "a revoked reader")?.value;
        demand!(refusal.owner == Some((&revoked.owner.tombstone()).into()), "its tombstone"; "{refusal:?}");
        release(&bench, revoked, false).await?;
    }
    release(&bench, &kept, true).await?;
    client.acquire(&writer, ttl).await?.refused(Held, "a writer beside a tombstone")?;
    reader(&bench, &writer, ttl).await.map(drop)
}

async fn a_shared_name_does_not_block_a_reader(bench: Bench) -> TestResult {
    let (writer, _) = bench.held_by(bench.one(), bench.long()).await?;
    let client = bench.other();
    let watch =
        || client.reply("a watch", client.node.clone().watch_blocker(Blocker::Writer(writer.name.clone())));
    let mut early = watch().await?.value;
    demand!((&mut early).now_or_never().is_none(), "no notification while a writer holds it"; "a notification");
    bench.one().release(&writer).await?;
    reader(&bench, &writer, bench.long()).await?;
    client.reply("a notification", early).await?;
    client.reply("a notification for a shared name", watch().await?.value).await.map(drop)
}
