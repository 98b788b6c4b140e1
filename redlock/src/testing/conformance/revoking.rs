//! Revocations, and lists of names.

use futures::TryFutureExt as _;

use super::check::{TestResult, checks, ensure};
use super::client::{Claim, Client};
use super::fixture::Fixture;
use crate::id::Ttl;
use crate::node::{NamePage, NodeErrorKind, OwnerId, RefusalReason, Reply, RevokeRequest};

checks! {
    a_revoked_owner_is_told_by_its_tombstone [Revocation]:
        "A revocation puts the owner's tombstone in its place, and its extensions are refused by that.";
    a_tombstone_stays_for_as_long_as_the_owner_would_have [Revocation]:
        "A revocation never lets others in earlier than the owner's TTL does.";
    another_owner_is_not_revoked [Revocation]:
        "A revocation takes a name from the owner that it was made for, and from nobody else.";
    a_tombstone_is_put_where_nobody_has_the_name [Revocation]:
        "A revocation keeps a name that nobody has from being given to the owner again.";
    every_name_that_is_held_is_listed:
        "A list has every name that somebody has, if the node can list at all.";
}

async fn revoke(client: &Client, claim: &Claim, ttl: Ttl) -> TestResult<Reply> {
    let request = RevokeRequest::new(claim.name.clone(), claim.owner, ttl, client.in_time());
    Ok(client.reply("a revocation", client.node().revoke(request)).await?.value)
}

async fn is_revoked(fixture: &Fixture, claim: &Claim, client: &Client) -> TestResult {
    let reply = revoke(client, claim, fixture.short()).await?;
    ensure!(matches!(reply, Reply::Granted(_)), "a revocation is granted"; "{reply:?}");
    Ok(())
}

async fn a_revoked_owner_is_told_by_its_tombstone(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    for client in [fixture.other(), fixture.other(), fixture.one()] {
        is_revoked(&fixture, &claim, client).await?;

        let refusal = fixture.one().extend(&claim, fixture.long()).await?;
        let refusal = refusal.refused(RefusalReason::Held, "what a revoked owner asks for")?.value;
        let tombstone = OwnerId::from(&claim.owner.tombstone());
        ensure!(refusal.owner == Some(tombstone), "a refusal that names the tombstone"; "{refusal:?}");
    }

    fixture.one().expect_release(&claim, false, "a revoked owner has nothing to release").await
}

async fn a_tombstone_stays_for_as_long_as_the_owner_would_have(fixture: Fixture) -> TestResult {
    let (claim, sent) = fixture.held_by(fixture.one(), fixture.long()).await?;
    is_revoked(&fixture, &claim, fixture.other()).await?;
    let until = fixture.lasts_until(sent, fixture.long());
    fixture.held_for_long(&claim, until, "a tombstone stays until the owner's TTL has ended").await
}

async fn another_owner_is_not_revoked(fixture: Fixture) -> TestResult {
    let (former, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.one().release(&former).await?;
    let rival = fixture.rival(&former)?;
    fixture.other().acquire(&rival, fixture.long()).await?.granted("a released name")?;

    let reply = revoke(fixture.one(), &former, fixture.long()).await?;
    let is_refused = matches!(&reply, Reply::Refused(refusal) if refusal.reason == RefusalReason::Held);
    ensure!(is_refused, "a revocation of a former owner is refused"; "{reply:?}");

    fixture.other().extend(&rival, fixture.long()).await?.granted("another owner's name")?;
    fixture.other().release(&rival).await.map(drop)
}

async fn a_tombstone_is_put_where_nobody_has_the_name(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let reply = revoke(fixture.one(), &claim, fixture.long()).await?;
    ensure!(matches!(reply, Reply::Granted(_)), "a revocation where nobody has the name"; "{reply:?}");

    let restored = fixture.other().restore(&claim, fixture.long()).await?;
    restored.refused(RefusalReason::Held, "what a revoked owner wants to be given back").map(drop)
}

async fn every_name_that_is_held_is_listed(fixture: Fixture) -> TestResult {
    let node = &fixture.other().node;
    if let Err(error) = node.clone().list().await
        && error.kind == NodeErrorKind::Unsupported
    {
        return Ok(());
    }

    // Odd bytes have to be read back from wherever they are stored.
    let mut claims = vec![fixture.claim()?, fixture.claim_to(b"#redlock:listed/{x} %41\n\xff")?];
    claims.push(fixture.claim_to([b'l'; 512])?);
    for claim in &claims {
        let request = fixture.fenced(claim, fixture.long());
        fixture.one().send_acquire(request).await?.granted("a free name")?;
    }

    let list = Box::pin(node.clone().list().and_then(NamePage::into_all));
    let listed = fixture.other().reply("a list", list).await?.value;
    for claim in &claims {
        let is_listed = listed.contains(&claim.name);
        ensure!(is_listed, "a list with every name that is held"; "{:?} is missing", claim.name);
        fixture.one().release(claim).await?;
    }
    Ok(())
}
