//! Releases, and what they say of requests that never got a reply.

use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;

use super::bench::Bench;
use super::check::{Stop, TestResult, checks, demand};
use super::client::{Claim, Client};
use crate::id::Instant;

checks! {
    an_owner_releases_what_it_has: "A release takes the name from its owner, through any client, and says that it did.";
    nobody_releases_what_another_has: "A release touches nobody else's, and says so.";
    a_release_repeated_changes_nothing:
        "A release is idempotent: what has passed to somebody else meanwhile stays there.";
    a_release_is_never_refused: "A release is never refused, however late, nor for a name that nobody had.";
    without_unanswered_requests_all_is_settled: "Where no request of the owner is unanswered, all is settled.";
    what_is_long_past_is_settled: "Requests whose deadline has passed are settled, sooner or later.";
    what_is_settled_is_gone:
        "Settled means that the unanswered requests can no longer take effect, and what they took was released.";
}

async fn an_owner_releases_what_it_has(bench: Bench) -> TestResult {
    for client in [bench.one(), bench.other()] {
        let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
        client.gives_back(&claim, true, "a release that says that the owner had it").await?;
        bench.stays_free(&claim, "behind its release").await?;
        let rival = bench.rival(&claim)?;
        bench.one().acquire(&rival, bench.long()).await?.granted("what was released")?;
        bench.one().release(&rival).await?;
    }
    Ok(())
}

async fn nobody_releases_what_another_has(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let rival = bench.rival(&claim)?;
    for client in [bench.one(), bench.other()] {
        client.gives_back(&rival, false, "a stranger's release says that it had nothing").await?;
    }
    bench.stays_held(&claim, "behind a stranger's release").await?;
    bench.one().release(&claim).await.map(drop)
}

async fn a_release_repeated_changes_nothing(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    bench.one().release(&claim).await?;
    bench.one().gives_back(&claim, false, "a repeated release finds nothing").await?;
    let rival = bench.rival(&claim)?;
    bench.other().acquire(&rival, bench.long()).await?.granted("what was released")?;
    bench.one().gives_back(&claim, false, "a repeated release finds somebody else").await?;
    bench.stays_held(&rival, "behind the release of an earlier owner").await?;
    bench.other().release(&rival).await.map(drop)
}

async fn a_release_is_never_refused(bench: Bench) -> TestResult {
    let never = bench.claim()?;
    bench.one().gives_back(&never, false, "nobody had it").await?;
    let origin = Some(Instant::from_nanos(1));
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let released = bench.one().release_behind(&claim, origin).await?;
    demand!(released.was_held, "a release behind requests of long ago is carried out"; "{released:?}");
    bench.stays_free(&claim, "behind its late release").await?;
    let (ended, _) = bench.held_by(bench.one(), bench.short()).await?;
    bench.becomes_free(&ended, "a lock that ends some time after its TTL").await?;
    bench.one().gives_back(&ended, false, "a release behind the end of the lock").await
}

async fn without_unanswered_requests_all_is_settled(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    for _ in 0..2 {
        let released = bench.one().release(&claim).await?;
        demand!(released.settled, "nothing is unanswered: all is settled"; "{released:?}");
    }
    Ok(())
}

async fn what_is_long_past_is_settled(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let past = bench.now().saturating_sub(Duration::from_secs(5));
    release_until_settled(&bench, bench.one(), &claim, past).await
}

/// Checks that an abandoned request with this deadline leaves nothing once it is settled, or later.
pub(super) async fn is_gone_when_settled(bench: &Bench, claim: &Claim, deadline: Instant) -> TestResult {
    release_until_settled(bench, bench.one(), claim, deadline).await?;
    let when = "behind a release that has settled an abandoned acquire";
    bench.stays_free(claim, when).await?;
    // An unsettled request could still run until its deadline.
    bench.sleep(deadline.saturating_since(bench.now())).await;
    bench.stays_free(claim, when).await
}

/// Releases as the library does: until everything is settled.
async fn release_until_settled(
    bench: &Bench,
    client: &Client,
    claim: &Claim,
    deadline: Instant,
) -> TestResult {
    bench
        .eventually("a release that settles what was sent", async || {
            let released = client.release_behind(claim, Some(deadline)).await?;
            Ok(if released.settled { Ok(()) } else { Err(format!("{released:?}")) })
        })
        .await
}

async fn what_is_settled_is_gone(bench: Bench) -> TestResult {
    let rounds = (0..4).map(async |_| {
        let claim = bench.claim()?;
        let deadline = bench.now().saturating_add(Duration::from_millis(100));
        let mut request = bench.one().acquisition(&claim, bench.long());
        request.deadline = deadline;
        // Sent, and given up at once.
        if let Some(Err(error)) = bench.one().node.clone().acquire(request).now_or_never() {
            return Err(Stop::new("a request that can be sent", error.to_string()));
        }
        is_gone_when_settled(&bench, &claim, deadline).await
    });
    join_all(rounds).await.into_iter().collect()
}
