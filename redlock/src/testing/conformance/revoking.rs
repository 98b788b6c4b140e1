//! Revocations, and lists of names.

use super::bench::Bench;
use super::check::{Stop, TestResult, checks, demand};
use super::client::{Claim, Client};
use crate::id::Ttl;
use crate::node::{NodeErrorKind, OwnerId, RefusalReason, Reply, RevokeRequest};

checks! {
    a_revoked_owner_is_told_by_its_tombstone [Revocation]:
        "A revocation puts the owner's tombstone in its place, and its extensions are refused by that.";
    a_tombstone_stays_for_as_long_as_the_owner_would_have [Revocation]:
        "A revocation never lets others in earlier than the owner's TTL does.";
    another_owner_is_not_revoked [Revocation]: "A revocation takes a name from the owner that it was made for, and from nobody else.";
    a_tombstone_is_put_where_nobody_has_the_name [Revocation]:
        "A revocation keeps a name that nobody has from being given to the owner again.";
    every_name_that_is_held_is_listed: "A list has every name that somebody has, if the node can list at all.";
}

async fn revoke(client: &Client, claim: &Claim, ttl: Ttl) -> TestResult<Reply> {
    let request = RevokeRequest::new(claim.name.clone(), claim.owner, ttl, client.in_time());
    Ok(client.reply("a revocation", client.node.clone().revoke(request)).await?.value)
}

async fn is_revoked(bench: &Bench, claim: &Claim, client: &Client) -> TestResult {
    let reply = revoke(client, claim, bench.short()).await?;
    demand!(matches!(reply, Reply::Granted(_)), "a revocation is granted"; "{reply:?}");
    Ok(())
}

async fn a_revoked_owner_is_told_by_its_tombstone(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    for client in [bench.other(), bench.other(), bench.one()] {
        is_revoked(&bench, &claim, client).await?;
        let refusal = bench.one().extend(&claim, bench.long()).await?;
        let refusal = refusal.refused(RefusalReason::Held, "what a revoked owner asks for")?.value;
        let tombstone = OwnerId::from(&claim.owner.tombstone());
        demand!(refusal.owner == Some(tombstone), "a refusal that names the tombstone"; "{refusal:?}");
    }
    bench.one().gives_back(&claim, false, "a revoked owner has nothing to release").await
}

async fn a_tombstone_stays_for_as_long_as_the_owner_would_have(bench: Bench) -> TestResult {
    let (claim, sent) = bench.held_by(bench.one(), bench.long()).await?;
    is_revoked(&bench, &claim, bench.other()).await?;
    let until = bench.lasts_until(sent, bench.long());
    bench.held_for_long(&claim, until, "a tombstone stays until the owner's TTL has ended").await
}

async fn another_owner_is_not_revoked(bench: Bench) -> TestResult {
    let (former, _) = bench.held_by(bench.one(), bench.long()).await?;
    bench.one().release(&former).await?;
    let rival = bench.rival(&former)?;
    bench.other().acquire(&rival, bench.long()).await?.granted("what was released")?;
    let reply = revoke(bench.one(), &former, bench.long()).await?;
    let is_refused = matches!(&reply, Reply::Refused(refusal) if refusal.reason == RefusalReason::Held);
    demand!(is_refused, "a revocation of a former owner is refused"; "{reply:?}");
    bench.other().extend(&rival, bench.long()).await?.granted("what another owner has")?;
    bench.other().release(&rival).await.map(drop)
}

async fn a_tombstone_is_put_where_nobody_has_the_name(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let reply = revoke(bench.one(), &claim, bench.long()).await?;
    demand!(matches!(reply, Reply::Granted(_)), "a revocation where nobody has the name"; "{reply:?}");
    let restored = bench.other().restore(&claim, bench.long()).await?;
    restored.refused(RefusalReason::Held, "what a revoked owner wants to be given back").map(drop)
}

async fn every_name_that_is_held_is_listed(bench: Bench) -> TestResult {
    let node = &bench.other().node;
    match node.clone().list().await {
        Err(error) if error.kind == NodeErrorKind::Unsupported => return Ok(()),
        _ => {}
    }
    // Odd bytes have to be read back from wherever they are stored.
    let mut claims = vec![bench.claim()?, bench.claim_to(b"#redlock:listed/{x} %41\n\xff")?];
    claims.push(bench.claim_to([b'l'; 512])?);
    for claim in &claims {
        bench
            .one()
            .send_acquire(bench.fenced(claim, bench.long()))
            .await?
            .granted("a name that nobody has")?;
    }
    let listed = bench.other().reply("a list", node.clone().list()).await?.value;
    for claim in &claims {
        if !listed.contains(&claim.name) {
            return Err(Stop::new(
                "a list with every name that is held",
                format!("{:?} is missing", claim.name),
            ));
        }
        bench.one().release(claim).await?;
    }
    Ok(())
}
