//! Requests that come after their deadline.

use std::time::Duration;

use super::bench::Bench;
use super::check::{TestResult, checks, demand};
use crate::id::Instant;
use crate::node::{AcquireRequest, RefusalReason, Reply};

checks! {
    a_late_acquire_is_refused [LateRefused]:
        "An acquire that the store would run after its deadline is refused, and takes nothing.";
    a_late_extension_is_refused [LateRefused]:
        "An extension after its deadline is refused: it neither prolongs nor restores.";
    a_late_raise_is_refused [LateRefused, Fencing]: "A raise after its deadline is refused, and changes nothing.";
    what_is_granted_late_ends [LateEndsInTime]:
        "What a request grants that ran after its deadline ends no later than if it had run in time.";
}

/// Long enough ago that every clock agrees.
fn past(bench: &Bench) -> Instant {
    bench.now().saturating_sub(Duration::from_millis(500))
}

const LATE: &str = "a request after its deadline";

async fn a_late_acquire_is_refused(bench: Bench) -> TestResult {
    for (client, is_fenced) in [(bench.one(), true), (bench.other(), false)] {
        let claim = bench.claim()?;
        let mut request = AcquireRequest { deadline: past(&bench), ..bench.fenced(&claim, bench.long()) };
        request.fence = request.fence.filter(|_| is_fenced);
        client.send_acquire(request).await?.refused(RefusalReason::Stale, LATE)?;
        bench.stays_free(&claim, "behind an acquire that came too late").await?;
    }
    Ok(())
}

async fn a_late_extension_is_refused(bench: Bench) -> TestResult {
    let gone = bench.claim()?;
    let mut request = bench.one().extension(&gone, bench.long());
    (request.deadline, request.restore) = (past(&bench), true);
    bench.one().send_extend(request).await?.refused(RefusalReason::Stale, LATE)?;
    bench.stays_free(&gone, "behind an extension that came too late").await?;

    let (claim, _) = bench.held_by(bench.one(), bench.short()).await?;
    let mut request = bench.one().extension(&claim, bench.long());
    request.deadline = past(&bench);
    bench.one().send_extend(request).await?.refused(RefusalReason::Stale, LATE)?;
    bench.becomes_free(&claim, "an extension that came too late prolongs nothing").await
}

async fn a_late_raise_is_refused(bench: Bench) -> TestResult {
    let (claim, counter) = bench.counted(bench.long()).await?;
    let mut request = bench.one().raising(&claim, bench.long(), counter + 5);
    request.deadline = past(&bench);
    bench.one().send_raise(request).await?.refused(RefusalReason::Stale, LATE)?;
    let inspection = bench.one().inspect(&claim.name).await?.value;
    demand!(inspection.counter == Some(counter), "a late raise leaves the counter where it stood";
        "{inspection:?} instead of {counter}");
    bench.one().release(&claim).await.map(drop)
}

async fn what_is_granted_late_ends(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let mut request = bench.one().acquisition(&claim, bench.short());
    request.deadline = past(&bench);
    match bench.one().node.clone().acquire(request).await {
        Ok(Reply::Refused(refusal)) => {
            let is_stale = refusal.reason == RefusalReason::Stale;
            demand!(is_stale, "a late acquire of what nobody has is granted, or stale";
                "refused: {}", refusal.reason);
        }
        // Unknown: it may have been granted.
        Ok(Reply::Granted(_)) | Err(_) => {}
    }
    bench.becomes_free(&claim, "what a late request grants ends").await
}
