//! Checks of exclusion and expiry.

use std::time::Duration;

use super::check::{TestResult, Violation, checks, ensure};
use super::fixture::Fixture;
use crate::id::Ttl;
use crate::node::{Effect, NodeErrorKind, OwnerId, RefusalReason};

checks! {
    one_owner_at_a_time: "A name is granted to an owner unless somebody else has it, whichever client asks.";
    a_refusal_changes_nothing: "A refused request has changed nothing.";
    a_refusal_names_the_owner_or_nobody: "A refusal names the present owner, or nobody.";
    a_refusal_says_how_long: "A refusal carries how long the present owner still has the name.";
    a_lock_lasts_its_ttl: "A name is granted for at least the TTL.";
    a_lock_ends: "A lock that is not renewed ends some time after its TTL, and the name can be had again.";
    asking_again_gives_a_fresh_ttl:
        "If the owner already has the name, it is granted again with a fresh TTL.";
    asking_again_never_shortens: "A repeated acquire takes back nothing that the owner has.";
    the_longest_ttl_is_as_stated:
        "TTLs up to `Abilities::longest_ttl` are kept; longer ones are refused as unsupported, without \
         effect.";
}

async fn one_owner_at_a_time(fixture: Fixture) -> TestResult {
    for (first, second) in [(fixture.one(), fixture.other()), (fixture.other(), fixture.one())] {
        let (claim, _) = fixture.held_by(first, fixture.long()).await?;
        let rival = fixture.rival(&claim)?;
        for client in [second, first] {
            let reply = client.acquire(&rival, fixture.long()).await?;
            reply.refused(RefusalReason::Held, "another owner's name")?;
        }

        first.release(&claim).await?;
        second.acquire(&rival, fixture.long()).await?.granted("a released name")?;
        let reply = first.acquire(&claim, fixture.long()).await?;
        reply.refused(RefusalReason::Held, "what has passed to another owner")?;
        second.release(&rival).await?;
    }
    Ok(())
}

async fn a_refusal_changes_nothing(fixture: Fixture) -> TestResult {
    let (claim, sent) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let rival = fixture.rival(&claim)?;
    let reply = fixture.other().acquire(&rival, fixture.short()).await?;
    reply.refused(RefusalReason::Held, "another owner's name")?;

    let expected = "after a refusal, the owner has what it had";
    fixture.held_for_long(&claim, fixture.lasts_until(sent, fixture.long()), expected).await?;

    fixture.other().expect_release(&rival, false, "a refused client has nothing to release").await?;
    fixture.one().expect_release(&claim, true, expected).await?;
    fixture.stays_free(&claim, "after a refusal and the owner's release").await
}

async fn a_refusal_names_the_owner_or_nobody(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let rival = fixture.rival(&claim)?;

    for client in [fixture.one(), fixture.other()] {
        let reply = client.acquire(&rival, fixture.short()).await?;
        let named = reply.refused(RefusalReason::Held, "another owner's name")?.value.owner;
        let is_right = named.is_none_or(|named| named == OwnerId::from(&claim.owner));
        ensure!(is_right, "a refusal that names the owner, or nobody"; "another is named");
    }

    fixture.one().release(&claim).await.map(drop)
}

async fn a_refusal_says_how_long(fixture: Fixture) -> TestResult {
    let (claim, sent) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let rival = fixture.rival(&claim)?;

    for client in [fixture.one(), fixture.other()] {
        let reply = client.acquire(&rival, fixture.short()).await?;
        let refusal = reply.refused(RefusalReason::Held, "another owner's name")?;
        let is_right = fixture.fits_long_ttl(refusal.value.remaining, refusal.received, sent);
        ensure!(is_right, "a refusal that says what is left of 60 s";
            "{:?}, after {:?}", refusal.value.remaining, refusal.received.saturating_since(sent));
    }

    fixture.one().release(&claim).await.map(drop)
}

async fn a_lock_lasts_its_ttl(fixture: Fixture) -> TestResult {
    let (claim, sent) = fixture.held_by(fixture.one(), fixture.short()).await?;
    let until = fixture.lasts_until(sent, fixture.short());
    fixture.held_until(&claim, until, "a lock that lasts for its TTL").await
}

async fn a_lock_ends(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    fixture.becomes_free(&claim, "a lock that ends some time after its TTL").await?;

    let rival = fixture.rival(&claim)?;
    fixture.other().acquire(&rival, fixture.long()).await?.granted("a name whose lock has ended")?;
    fixture
        .one()
        .expect_release(&claim, false, "an owner whose lock has ended has nothing to release")
        .await?;
    fixture.other().release(&rival).await.map(drop)
}

async fn asking_again_gives_a_fresh_ttl(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    for client in [fixture.one(), fixture.other()] {
        let sent = client.acquire(&claim, fixture.long()).await?.granted("a repeated acquire")?.sent;
        let until = fixture.lasts_until(sent, fixture.long());
        fixture.held_for_long(&claim, until, "a repeated acquire gives a fresh TTL").await?;
    }

    fixture.one().release(&claim).await.map(drop)
}

async fn asking_again_never_shortens(fixture: Fixture) -> TestResult {
    let (claim, sent) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.one().acquire(&claim, fixture.short()).await?.granted("a repeated acquire")?;

    let until = fixture.lasts_until(sent, fixture.long());
    fixture.held_for_long(&claim, until, "a repeated acquire with a shorter TTL takes nothing back").await?;
    fixture.one().release(&claim).await.map(drop)
}

async fn the_longest_ttl_is_as_stated(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let longest = fixture.stage.abilities.longest_ttl.unwrap_or(Ttl::MAX).min(Ttl::MAX);
    let ttl = Ttl::new(longest).map_err(|why| Violation::new("a valid longest TTL", why.to_string()))?;
    fixture.one().acquire(&claim, ttl).await?.granted("the longest TTL")?;
    fixture.one().release(&claim).await?;

    let Ok(longer) = Ttl::new(longest.saturating_add(Duration::from_secs(1))) else { return Ok(()) };
    let request = fixture.one().acquisition(&claim, longer);
    let refused = fixture.one().node().acquire(request).await;
    let is_refused = matches!(&refused, Err(error)
        if error.kind == NodeErrorKind::Unsupported && error.effect == Effect::None);
    ensure!(is_refused, "a TTL above the longest is refused as unsupported, without effect"; "{refused:?}");

    fixture.stays_free(&claim, "after a TTL that is too long").await
}
