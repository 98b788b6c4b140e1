//! Extensions, and the restoring of keys that a node has lost.

use super::check::{TestResult, checks, ensure};
use super::client::to;
use super::fixture::Fixture;
use crate::node::{ExtendRequest, RefusalReason};

checks! {
    an_owner_prolongs_what_it_has:
        "An extension gives the owner at least the TTL from now on, through any client.";
    an_extension_never_shortens: "An extension never shortens what the owner has.";
    nobody_prolongs_what_another_has:
        "An extension is refused if somebody else has the name, with how long that one has it, and changes \
         nothing.";
    what_has_gone_is_missing: "An extension of a free name is refused as missing, and gives nothing.";
    what_nobody_has_is_restored_when_asked:
        "An extension that is to restore gives the owner the name if nobody has it.";
    what_another_has_is_not_restored:
        "An extension that is to restore is refused while somebody else has the name.";
}

async fn an_owner_prolongs_what_it_has(fixture: Fixture) -> TestResult {
    for client in [fixture.one(), fixture.other()] {
        let (claim, _) = fixture.held_by(fixture.one(), fixture.ttl(fixture.long().get() / 2)).await?;
        let sent = client.extend(&claim, fixture.long()).await?.granted("an owner's extension")?.sent;
        let until = fixture.lasts_until(sent, fixture.long());
        fixture.held_for_long(&claim, until, "an extension gives its TTL from now on").await?;

        client.extend(&claim, fixture.long()).await?.granted("the same extension, repeated")?;
        fixture.held_for_long(&claim, until, "a repeated extension takes nothing").await?;
        fixture.one().release(&claim).await?;
    }
    Ok(())
}

async fn an_extension_never_shortens(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let acquire = fixture.fenced(&claim, fixture.long());
    let grant = fixture.one().send_acquire(acquire).await?.granted("a free name")?;

    // A store may have separate code for each kind of extension.
    let raise = grant.value.counter.map(to);
    for (fence, restore) in [(None, false), (raise, false), (raise, true)] {
        let request = ExtendRequest { fence, restore, ..fixture.one().extension(&claim, fixture.short()) };
        fixture.one().send_extend(request).await?.granted("an owner's extension")?;

        let until = fixture.lasts_until(grant.sent, fixture.long());
        fixture.held_for_long(&claim, until, "an extension by less than is left takes nothing").await?;
    }
    fixture.one().release(&claim).await.map(drop)
}

async fn nobody_prolongs_what_another_has(fixture: Fixture) -> TestResult {
    let (claim, sent) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let reply = fixture.other().extend(&fixture.rival(&claim)?, fixture.long()).await?;
    let refusal = reply.refused(RefusalReason::Held, "the extension of another owner's name")?;
    let is_right = fixture.fits_long_ttl(refusal.value.remaining, refusal.received, sent);
    ensure!(is_right, "a refusal that says what the owner has left";
        "{:?}", refusal.value.remaining);
    fixture.one().release(&claim).await?;

    let (claim, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    fixture.other().extend(&fixture.rival(&claim)?, fixture.long()).await?;
    fixture.becomes_free(&claim, "another owner's extension prolongs nothing").await
}

async fn what_has_gone_is_missing(fixture: Fixture) -> TestResult {
    let never = fixture.claim()?;
    let reply = fixture.one().extend(&never, fixture.long()).await?;
    reply.refused(RefusalReason::Missing, "an unused name")?;
    fixture.stays_free(&never, "after an extension of nothing").await?;

    let (released, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.one().release(&released).await?;
    let reply = fixture.other().extend(&released, fixture.long()).await?;
    reply.refused(RefusalReason::Missing, "a released name")?;

    let (ended, _) = fixture.held_by(fixture.one(), fixture.short()).await?;
    fixture.becomes_free(&ended, "a lock that ends some time after its TTL").await?;
    fixture.one().extend(&ended, fixture.long()).await?.refused(RefusalReason::Missing, "an expired lock")?;
    fixture.stays_free(&ended, "after an extension of an expired lock").await
}

async fn what_nobody_has_is_restored_when_asked(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let sent = fixture.one().restore(&claim, fixture.long()).await?.granted("a restoring extension")?.sent;
    let until = fixture.lasts_until(sent, fixture.long());
    fixture.held_for_long(&claim, until, "what was restored lasts for the TTL").await?;

    let reply = fixture.other().acquire(&fixture.rival(&claim)?, fixture.long()).await?;
    reply.refused(RefusalReason::Held, "what was restored to another owner")?;

    fixture.other().restore(&claim, fixture.long()).await?.granted("a restoring extension of one's own")?;
    fixture.one().expect_release(&claim, true, "the owner releases what was restored").await
}

async fn what_another_has_is_not_restored(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let rival = fixture.rival(&claim)?;
    for client in [fixture.one(), fixture.other()] {
        let reply = client.restore(&rival, fixture.long()).await?;
        reply.refused(RefusalReason::Held, "restoring another owner's name")?;
    }
    fixture.one().expect_release(&claim, true, "the owner still has it").await
}
