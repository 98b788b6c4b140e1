//! Fencing counters.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::check::{TestResult, checks, ensure};
use super::client::{Claim, Client, fence, to};
use super::fixture::Fixture;
use crate::id::FencingToken;
use crate::node::{Fence, RefusalReason, Reply};

const SECOND: u64 = 1_000_000;
const HOUR: u64 = 3_600 * SECOND;

checks! {
    a_grant_says_where_the_counter_stands [Fencing]:
        "Where the request has a fence, the grant says where the counter stands: at the hint at least, and \
         below 2^53.";
    counters_rise_with_every_owner [Fencing]:
        "The counter is strictly greater for every later owner, whatever hint it brings and whichever \
         client it asks.";
    a_span_is_counted [Fencing]:
        "A fence takes as many tokens as its span; the counter then stands at the last of them.";
    asking_again_does_not_count [Fencing]:
        "An acquire that finds the owner's own grant leaves the counter where it is.";
    a_wild_hint_moves_a_counter_by_a_second [Fencing]:
        "A hint is followed for no more than a second from the node's own time, either way.";
    a_raise_goes_up_only [Fencing]:
        "A raise brings the counter up to at least the given value, never lowers it, and may be repeated.";
    nobody_raises_what_another_has [Fencing]: "A raise is refused unless the owner has the name.";
    an_extension_raises_the_counter [Fencing]:
        "An extension with a fence raises the counter, never lowers it, and says where it stands; a \
         restoring one does too.";
    counters_outlive_their_locks [Fencing]:
        "A counter is kept when its lock has been released, and when it has ended.";
    a_counter_at_its_end_gives_nothing [Fencing]:
        "A counter stays below 2^53: at its end, nothing is granted, and nothing changes.";
    without_a_fence_the_counter_is_left_alone [Fencing]:
        "A request without a fence leaves the counter alone.";
    without_counters_no_fence_is_granted [NoFencing]:
        "A grant of a request with a fence says where the counter stands; a node without counters gives \
         none.";
}

async fn acquired(fixture: &Fixture, client: &Client, claim: &Claim, fence: Fence) -> TestResult<u64> {
    let reply = client.acquire_fenced(claim, fixture.long(), fence).await?;
    reply.granted("a name that nobody else has")?.counter()
}

/// Checks that an inspection returns this counter.
async fn expect_counter(client: &Client, claim: &Claim, counter: u64, when: &str) -> TestResult {
    let inspection = client.inspect(&claim.name).await?.value;
    let expected = format!("{when}, the counter stands at {counter}");
    ensure!(inspection.counter == Some(counter), expected; "an inspection shows {inspection:?}");
    Ok(())
}

async fn a_grant_says_where_the_counter_stands(fixture: Fixture) -> TestResult {
    for client in [fixture.one(), fixture.other()] {
        let claim = fixture.claim()?;
        let (hint, _) = client.node_micros();
        let counter = acquired(&fixture, client, &claim, fence(hint, 1)).await?;
        let is_token = FencingToken::new(counter).is_some();
        ensure!(is_token && counter >= hint, "a counter at the hint at least, and below 2^53";
            "{counter} with the hint {hint}");

        for observer in [fixture.one(), fixture.other()] {
            expect_counter(observer, &claim, counter, "after a grant").await?;
        }
        client.release(&claim).await?;
    }
    Ok(())
}

async fn counters_rise_with_every_owner(fixture: Fixture) -> TestResult {
    let first = fixture.claim()?;
    let mut earlier = 0;
    let (now, _) = fixture.one().node_micros();

    for (number, hint) in [now, 0, u64::MAX, now, now.saturating_sub(10_000_000), 0].into_iter().enumerate() {
        let client = if number % 2 == 0 { fixture.one() } else { fixture.other() };
        let claim = fixture.rival(&first)?;
        let counter = acquired(&fixture, client, &claim, fence(hint, 1)).await?;
        ensure!(counter > earlier, "a later owner has a greater counter"; "{counter} after {earlier}");

        earlier = counter;
        client.release(&claim).await?;
    }
    Ok(())
}

async fn a_span_is_counted(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let (now, _) = fixture.one().node_micros();
    let counter = acquired(&fixture, fixture.one(), &claim, fence(now, 100)).await?;
    ensure!(counter >= now + 99, "a span of 100 ends at least 99 above the hint";
        "{counter} with the hint {now}");
    fixture.one().release(&claim).await?;

    let next = acquired(&fixture, fixture.other(), &fixture.rival(&claim)?, fence(0, 50)).await?;
    ensure!(next >= counter + 50, "a span of 50 begins above the earlier counter";
        "it ends at {next} after {counter}");
    Ok(())
}

async fn asking_again_does_not_count(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let (now, _) = fixture.one().node_micros();
    let counter = acquired(&fixture, fixture.one(), &claim, fence(now, 10)).await?;

    for client in [fixture.one(), fixture.other()] {
        let again = acquired(&fixture, client, &claim, fence(now + 500_000, 10)).await?;
        ensure!(again == counter, "a repeated acquire leaves the counter where it is";
            "{again} after {counter}");
    }

    expect_counter(fixture.one(), &claim, counter, "after a repeated acquire").await?;
    fixture.one().release(&claim).await.map(drop)
}

async fn a_wild_hint_moves_a_counter_by_a_second(fixture: Fixture) -> TestResult {
    let (now, _) = fixture.one().node_micros();
    for hint in [0, now + HOUR, u64::MAX, 1 << 53, FencingToken::MAX] {
        // A new counter may start above those of other names, which other checks raise by hours. So
        // only its lower limit is exact.
        let (counter, allowed) = count_with_hint(&fixture, &fixture.claim()?, hint).await?;
        ensure!((*allowed.start()..FencingToken::MAX / 10 * 9).contains(&counter),
            "a new counter that follows the node's time"; "{counter} with the hint {hint}, at {now}");

        let claim = fixture.claim()?;
        let (earlier, _) = count_with_hint(&fixture, &claim, now).await?;
        let (next, allowed) = count_with_hint(&fixture, &fixture.rival(&claim)?, hint).await?;
        ensure!(next <= *allowed.end().max(&earlier) + 2, "a counter within a second of the node's time";
            "{next} after {earlier} with the hint {hint}, at {now}");
    }
    Ok(())
}

/// Acquires and releases a name. Returns its counter, and the values within a second of the node's
/// time.
async fn count_with_hint(
    fixture: &Fixture,
    claim: &Claim,
    hint: u64,
) -> TestResult<(u64, RangeInclusive<u64>)> {
    let client = fixture.one();
    let (least, uncertainty) = client.node_micros();
    let counter = acquired(fixture, client, claim, fence(hint, 1)).await?;
    let (most, more_uncertainty) = client.node_micros();
    client.release(claim).await?;

    // On some stores the client applies the limit, by any of its readings during the request.
    let error = 2 * (uncertainty + more_uncertainty) + most.abs_diff(least);
    Ok((counter, least.saturating_sub(SECOND + error)..=most + SECOND + error))
}

async fn a_raise_goes_up_only(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.long()).await?;
    let above = counter + 1_000;

    for (client, wanted, stands) in [
        (fixture.one(), above, above),
        (fixture.other(), above, above),
        (fixture.one(), counter, above),
        (fixture.other(), 1, above),
    ] {
        let raised =
            client.raise(&claim, fixture.long(), wanted).await?.granted("an owner's raise")?.counter()?;
        ensure!(raised == stands, "a raise reaches the requested value, and never lowers the counter";
            "{raised} after a raise to {wanted}, from {counter} and {above}");
        expect_counter(fixture.other(), &claim, stands, "after a raise").await?;
    }

    fixture.one().release(&claim).await?;
    let next = acquired(&fixture, fixture.other(), &fixture.rival(&claim)?, fence(0, 1)).await?;
    ensure!(next > above, "the next owner gets a token above the raised counter"; "{next} after {above}");
    Ok(())
}

async fn nobody_raises_what_another_has(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.long()).await?;
    let rival = fixture.rival(&claim)?;
    let above = counter + 1_000;

    let reply = fixture.other().raise(&rival, fixture.long(), above).await?;
    reply.refused(RefusalReason::Held, "a raise of another owner's name")?;
    expect_counter(fixture.one(), &claim, counter, "after another owner's raise").await?;

    fixture.one().release(&claim).await?;
    let reply = fixture.one().raise(&claim, fixture.long(), above).await?;
    reply.refused(RefusalReason::Missing, "a raise of a released name")?;
    expect_counter(fixture.one(), &claim, counter, "after a raise of a released name").await
}

async fn an_extension_raises_the_counter(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.long()).await?;
    let above = counter + 1_000;

    for (wanted, stands) in [(above, above), (counter, above)] {
        let mut request = fixture.other().extension(&claim, fixture.long());
        request.fence = Some(to(wanted));
        let grant = fixture.other().send_extend(request).await?.granted("an owner's extension")?;
        ensure!(grant.counter()? == stands, "an extension says where the counter stands";
            "{:?} after an extension with {wanted}, from {counter} and {above}", grant.value);
    }
    fixture.one().release(&claim).await?;

    let mut request = fixture.one().extension(&claim, fixture.long());
    request.fence = Some(to(above + 5));
    request.restore = true;
    let grant = fixture.one().send_extend(request).await?.granted("a restoring extension")?;
    ensure!(grant.counter()? == above + 5, "a restoring extension raises too"; "{grant:?}");
    expect_counter(fixture.one(), &claim, above + 5, "after a restoring extension").await?;
    fixture.one().release(&claim).await?;

    let mut request = fixture.one().extension(&claim, fixture.long());
    request.fence = Some(to(counter));
    request.restore = true;
    fixture.one().send_extend(request).await?.granted("a restoring extension")?;
    expect_counter(fixture.one(), &claim, above + 5, "after a restoring extension with a lower token")
        .await?;
    fixture.one().release(&claim).await.map(drop)
}

async fn counters_outlive_their_locks(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.short()).await?;

    // This value is still ahead of the clock when the lock expires.
    let above = counter + 600_000_000;
    let reply = fixture.one().raise(&claim, fixture.short(), above).await?;

    // The lock may have expired on a slow machine.
    let above = if matches!(reply.value, Reply::Granted(_)) { above } else { counter };

    fixture.becomes_free(&claim, "a lock that ends some time after its TTL").await?;
    let next = acquired(&fixture, fixture.other(), &fixture.rival(&claim)?, fence(0, 1)).await?;
    ensure!(next > above, "the counter is kept when the lock has ended"; "{next} after {above}");
    Ok(())
}

async fn a_counter_at_its_end_gives_nothing(fixture: Fixture) -> TestResult {
    let (claim, now) = fixture.counted(fixture.long()).await?;
    let near = FencingToken::MAX - 5;
    fixture.one().raise(&claim, fixture.long(), near).await?.granted("an owner's raise")?;
    fixture.one().release(&claim).await?;

    for span in [6, u64::MAX] {
        let rival = fixture.rival(&claim)?;
        let reply = fixture.other().acquire_fenced(&rival, fixture.long(), fence(now, span)).await?;
        reply.refused(RefusalReason::Exhausted, "a span that goes beyond the end")?;
        fixture.stays_free(&claim, "after a span that goes beyond the end").await?;
        expect_counter(fixture.one(), &claim, near, "after a span that goes beyond the end").await?;
    }

    let last = fixture.rival(&claim)?;
    let counter = acquired(&fixture, fixture.other(), &last, fence(now, 5)).await?;
    ensure!(counter == FencingToken::MAX, "the last five tokens can be had"; "{counter}");
    fixture.other().release(&last).await?;

    let reply = fixture.one().acquire_fenced(&claim, fixture.long(), fence(now, 1)).await?;
    reply.refused(RefusalReason::Exhausted, "a counter at its end")?;
    fixture.stays_free(&claim, "at the end of the counter").await
}

async fn without_a_fence_the_counter_is_left_alone(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.long()).await?;
    fixture.one().extend(&claim, fixture.long()).await?.granted("an owner's extension")?;
    fixture.one().acquire(&claim, fixture.long()).await?.granted("a repeated acquire")?;
    fixture.one().release(&claim).await?;

    let rival = fixture.rival(&claim)?;
    let grant = fixture.other().acquire(&rival, fixture.long()).await?.granted("a released name")?;
    ensure!(grant.value.counter.is_none(), "a grant without a fence reports no counter";
        "{:?}", grant.value);

    expect_counter(fixture.one(), &claim, counter, "after requests without a fence").await?;
    fixture.other().release(&rival).await.map(drop)
}

async fn without_counters_no_fence_is_granted(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let fence = Fence::new(fixture.one().node_micros().0, 1, Duration::ZERO);
    let mut request = fixture.one().acquisition(&claim, fixture.long());
    request.fence = Some(fence);

    match fixture.one().node().acquire(request).await {
        Ok(Reply::Granted(grant)) => {
            let expected = "no grant of a request with a fence without a counter";
            ensure!(grant.counter.is_some(), expected; "granted: {grant:?}");
            Ok(())
        }
        Ok(Reply::Refused(_)) | Err(_) => Ok(()),
    }
}
