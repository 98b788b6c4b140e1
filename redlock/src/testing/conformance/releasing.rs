//! Releases, and what they say of requests that never got a reply.

use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;

use super::check::{TestResult, Violation, checks, ensure};
use super::client::{Claim, Client};
use super::fixture::Fixture;
use crate::id::Instant;

checks! {
    an_owner_releases_what_it_has:
        "A release takes the name from its owner, through any client, and says that it did.";
    nobody_releases_what_another_has: "A release leaves another owner's lock alone, and reports that.";
    a_release_repeated_changes_nothing:
        "A release is idempotent: what has passed to somebody else meanwhile stays there.";
    a_release_is_never_refused: "A release is never refused, however late, nor for a name that nobody had.";
    without_unanswered_requests_all_is_settled:
        "Where no request of the owner is unanswered, all is settled.";
    what_is_long_past_is_settled: "Requests whose deadline has passed are settled, sooner or later.";
    what_is_settled_is_gone:
        "Settled means that the unanswered requests can no longer take effect, and what they took was \
         released.";
}

async fn an_owner_releases_what_it_has(fixture: Fixture) -> TestResult {
    for client in [fixture.one(), fixture.other()] {
        let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
        client.expect_release(&claim, true, "a release that says that the owner had it").await?;
        fixture.stays_free(&claim, "after its release").await?;

        let rival = fixture.rival(&claim)?;
        fixture.one().acquire(&rival, fixture.long()).await?.granted("a released name")?;
        fixture.one().release(&rival).await?;
    }
    Ok(())
}

async fn nobody_releases_what_another_has(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let rival = fixture.rival(&claim)?;
    for client in [fixture.one(), fixture.other()] {
        client.expect_release(&rival, false, "another owner's release says that it had nothing").await?;
    }

    fixture.stays_held(&claim, "after another owner's release").await?;
    fixture.one().release(&claim).await.map(drop)
}

async fn a_release_repeated_changes_nothing(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.one().release(&claim).await?;
    fixture.one().expect_release(&claim, false, "a repeated release finds nothing").await?;

    let rival = fixture.rival(&claim)?;
    fixture.other().acquire(&rival, fixture.long()).await?.granted("a released name")?;
    fixture.one().expect_release(&claim, false, "a repeated release finds somebody else").await?;
    fixture.stays_held(&rival, "after the release of an earlier owner").await?;
    fixture.other().release(&rival).await.map(drop)
}

async fn a_release_is_never_refused(fixture: Fixture) -> TestResult {
    let never = fixture.claim()?;
    fixture.one().expect_release(&never, false, "nobody had it").await?;

    let origin = Some(Instant::from_nanos(1));
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let released = fixture.one().release_behind(&claim, origin).await?;
    ensure!(released.was_held, "a release after requests of long ago is carried out"; "{released:?}");
    fixture.stays_free(&claim, "after its late release").await?;

    let (ended, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    fixture.becomes_free(&ended, "a lock that ends some time after its TTL").await?;
    fixture.one().expect_release(&ended, false, "a release after the end of the lock").await
}

async fn without_unanswered_requests_all_is_settled(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    for _ in 0..2 {
        let released = fixture.one().release(&claim).await?;
        ensure!(released.settled, "nothing is unanswered: all is settled"; "{released:?}");
    }
    Ok(())
}

async fn what_is_long_past_is_settled(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let past = fixture.now().saturating_sub(Duration::from_secs(5));
    release_until_settled(&fixture, fixture.one(), &claim, past).await
}

/// Checks that an abandoned request with this deadline leaves nothing once it is settled, or later.
pub(super) async fn is_gone_when_settled(fixture: &Fixture, claim: &Claim, deadline: Instant) -> TestResult {
    release_until_settled(fixture, fixture.one(), claim, deadline).await?;
    let when = "after a release that has settled an abandoned acquire";
    fixture.stays_free(claim, when).await?;

    // An unsettled request could still run until its deadline.
    fixture.sleep(deadline.saturating_since(fixture.now())).await;
    fixture.stays_free(claim, when).await
}

/// Releases as the library does: until everything is settled.
async fn release_until_settled(
    fixture: &Fixture,
    client: &Client,
    claim: &Claim,
    deadline: Instant,
) -> TestResult {
    fixture
        .eventually("a release that settles what was sent", async || {
            let released = client.release_behind(claim, Some(deadline)).await?;
            Ok(if released.settled { Ok(()) } else { Err(format!("{released:?}")) })
        })
        .await
}

async fn what_is_settled_is_gone(fixture: Fixture) -> TestResult {
    let rounds = (0..4).map(async |_| {
        let claim = fixture.claim()?;
        let deadline = fixture.now().saturating_add(Duration::from_millis(100));
        let mut request = fixture.one().acquisition(&claim, fixture.long());
        request.deadline = deadline;

        // Sent, and given up at once.
        if let Some(Err(error)) = fixture.one().node().acquire(request).now_or_never() {
            return Err(Violation::new("a request that can be sent", error.to_string()));
        }
        is_gone_when_settled(&fixture, &claim, deadline).await
    });
    join_all(rounds).await.into_iter().collect()
}
