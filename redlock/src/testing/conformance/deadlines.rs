//! Requests that come after their deadline.

use std::time::Duration;

use super::check::{TestResult, checks, ensure};
use super::fixture::Fixture;
use crate::id::Instant;
use crate::node::{AcquireRequest, RefusalReason, Reply};

checks! {
    a_late_acquire_is_refused [LateRefused]:
        "An acquire that the store would run after its deadline is refused, and takes nothing.";
    a_late_extension_is_refused [LateRefused]:
        "An extension after its deadline is refused: it neither prolongs nor restores.";
    a_late_raise_is_refused [LateRefused, Fencing]:
        "A raise after its deadline is refused, and changes nothing.";
    what_is_granted_late_ends [LateEndsInTime]:
        "A grant for a request that ran after its deadline ends no later than if the request had run in time.";
}

/// Long enough ago that every clock agrees.
fn past(fixture: &Fixture) -> Instant {
    fixture.now().saturating_sub(Duration::from_millis(500))
}

const LATE: &str = "a request after its deadline";

async fn a_late_acquire_is_refused(fixture: Fixture) -> TestResult {
    for (client, is_fenced) in [(fixture.one(), true), (fixture.other(), false)] {
        let claim = fixture.claim()?;
        let mut request =
            AcquireRequest { deadline: past(&fixture), ..fixture.fenced(&claim, fixture.long()) };
        if !is_fenced {
            request.fence = None;
        }

        client.send_acquire(request).await?.refused(RefusalReason::Stale, LATE)?;
        fixture.stays_free(&claim, "after an acquire that came too late").await?;
    }
    Ok(())
}

async fn a_late_extension_is_refused(fixture: Fixture) -> TestResult {
    let gone = fixture.claim()?;
    let mut request = fixture.one().extension(&gone, fixture.long());
    request.deadline = past(&fixture);
    request.restore = true;
    fixture.one().send_extend(request).await?.refused(RefusalReason::Stale, LATE)?;
    fixture.stays_free(&gone, "after an extension that came too late").await?;

    let (claim, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    let mut request = fixture.one().extension(&claim, fixture.long());
    request.deadline = past(&fixture);
    fixture.one().send_extend(request).await?.refused(RefusalReason::Stale, LATE)?;
    fixture.becomes_free(&claim, "an extension that came too late prolongs nothing").await
}

async fn a_late_raise_is_refused(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.long()).await?;
    let mut request = fixture.one().raising(&claim, fixture.long(), counter + 5);
    request.deadline = past(&fixture);
    fixture.one().send_raise(request).await?.refused(RefusalReason::Stale, LATE)?;

    let inspection = fixture.one().inspect(&claim.name).await?.value;
    ensure!(inspection.counter == Some(counter), "a late raise leaves the counter where it stood";
        "{inspection:?} instead of {counter}");

    fixture.one().release(&claim).await.map(drop)
}

async fn what_is_granted_late_ends(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let mut request = fixture.one().acquisition(&claim, fixture.short());
    request.deadline = past(&fixture);

    match fixture.one().node().acquire(request).await {
        Ok(Reply::Refused(refusal)) => {
            let is_stale = refusal.reason == RefusalReason::Stale;
            ensure!(is_stale, "a late acquire of a free name is granted, or stale";
                "refused: {}", refusal.reason);
        }
        // Unknown: it may have been granted.
        Ok(Reply::Granted(_)) | Err(_) => {}
    }

    fixture.becomes_free(&claim, "a late grant expires").await
}
