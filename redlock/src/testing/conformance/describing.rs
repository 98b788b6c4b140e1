//! Checks of descriptions and owner ids.

use super::check::{TestResult, checks, ensure};
use super::client::{Claim, Client, to};
use super::fixture::Fixture;
use crate::node::{AcquireRequest, Description, ExtendRequest, OwnerId};

checks! {
    a_look_says_whose_it_is [Descriptions]:
        "An inspection identifies the owner: the same for every client, different for each owner, and none \
         for a free name.";
    a_description_is_shown_to_all [Descriptions]:
        "The description that an owner gives when it acquires is shown to every client, byte for byte, up \
         to 1 KiB.";
    a_description_goes_with_its_lock [Descriptions]:
        "A description disappears on release and on expiry, and the next owner does not inherit it.";
    an_extension_leaves_or_changes_a_description [Descriptions]:
        "An extension with a description changes it; one without, and a raise, leave it as it is.";
    what_is_restored_brings_its_description [Descriptions]:
        "An extension that restores a name brings its description.";
}

/// Checks that both clients see this description.
async fn expect_description(fixture: &Fixture, claim: &Claim, text: Option<&str>, when: &str) -> TestResult {
    let description = text.map(Description::new);
    let expected = format!("{when}, an inspection shows {description:?}");
    for client in [fixture.one(), fixture.other()] {
        let inspection = client.inspect(&claim.name).await?.value;
        ensure!(inspection.description == description, expected; "{:?}", inspection.description);
    }
    Ok(())
}

async fn described(fixture: &Fixture, client: &Client, claim: &Claim, text: Option<&str>) -> TestResult {
    let request =
        AcquireRequest { description: text.map(Description::new), ..fixture.fenced(claim, fixture.long()) };
    client.send_acquire(request).await?.granted("a free name").map(drop)
}

/// Extends it with a description, and a fence where there are counters.
async fn extended(
    fixture: &Fixture,
    client: &Client,
    claim: &Claim,
    text: Option<&str>,
    restore: bool,
) -> TestResult {
    let fence = fixture.stage.abilities.fencing.then(|| to(1));
    let plain = client.extension(claim, fixture.long());
    let request = ExtendRequest { fence, description: text.map(Description::new), restore, ..plain };
    client.send_extend(request).await?.granted("an owner's extension, or one that restores").map(drop)
}

async fn a_look_says_whose_it_is(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let rival = fixture.rival(&claim)?;

    for (holder, client) in [(&claim, fixture.one()), (&rival, fixture.other())] {
        client.acquire(holder, fixture.long()).await?.granted("the owner's, or a free name")?;
        for client in [fixture.one(), fixture.other()] {
            let owner = client.inspect(&claim.name).await?.value.owner;
            let is_right = owner == Some(OwnerId::from(&holder.owner));
            let found = if owner.is_some() { "another's" } else { "no owner, or none reported" };
            ensure!(is_right, "an inspection identifies the owner"; "{found}");
        }

        client.release(holder).await?;
        let free = fixture.one().inspect(&claim.name).await?.value;
        ensure!(free.owner.is_none(), "a free name has no owner"; "{free:?}");
    }
    Ok(())
}

async fn a_description_is_shown_to_all(fixture: Fixture) -> TestResult {
    let odd = "a\0b\r\nEND\r\n 7 %s {\u{1b}[2J} \u{e9}\u{1f512} ".to_owned();
    for text in ["web-3 812 1700000000000 nightly".to_owned(), odd, " ".to_owned(), "é".repeat(512)] {
        let claim = fixture.claim()?;
        described(&fixture, fixture.one(), &claim, Some(&text)).await?;
        expect_description(&fixture, &claim, Some(&text), "after a grant").await?;

        // A repeated acquire is granted, and stores its description.
        described(&fixture, fixture.other(), &claim, Some("again")).await?;
        expect_description(&fixture, &claim, Some("again"), "after a repeated acquire").await?;
        fixture.other().release(&claim).await?;
    }
    Ok(())
}

async fn a_description_goes_with_its_lock(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    described(&fixture, fixture.one(), &claim, Some("the first")).await?;
    fixture.one().release(&claim).await?;
    expect_description(&fixture, &claim, None, "after a release").await?;

    let second = fixture.rival(&claim)?;
    described(&fixture, fixture.other(), &second, None).await?;
    expect_description(&fixture, &claim, None, "with an owner that has no description").await?;
    fixture.other().release(&second).await?;

    // An owner without a fence must not inherit the description that is stored with the counter.
    fixture.other().acquire(&second, fixture.long()).await?.granted("a free name")?;
    expect_description(&fixture, &claim, None, "with an owner that has no description and no fence").await?;
    fixture.other().release(&second).await?;

    let third = fixture.rival(&claim)?;
    let request = AcquireRequest {
        description: Some(Description::new("the third")),
        ..fixture.fenced(&third, fixture.short())
    };
    fixture.one().send_acquire(request).await?.granted("a free name")?;
    fixture.becomes_free(&third, "a lock that ends some time after its TTL").await?;
    expect_description(&fixture, &claim, None, "after the end of a lock").await?;

    fixture.other().acquire(&second, fixture.long()).await?.granted("a name whose lock has ended")?;
    expect_description(
        &fixture,
        &claim,
        None,
        "with an owner that has no description, after another owner's lock has expired",
    )
    .await?;
    fixture.other().release(&second).await.map(drop)
}

async fn an_extension_leaves_or_changes_a_description(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    described(&fixture, fixture.one(), &claim, Some("the first")).await?;

    for client in [fixture.one(), fixture.other()] {
        extended(&fixture, client, &claim, None, false).await?;
        expect_description(&fixture, &claim, Some("the first"), "after an extension without a description")
            .await?;
    }

    if fixture.stage.abilities.fencing {
        let counter = fixture.one().inspect(&claim.name).await?.value.counter.unwrap_or_default();
        fixture.other().raise(&claim, fixture.long(), counter + 5).await?.granted("an owner's raise")?;
        expect_description(&fixture, &claim, Some("the first"), "after a raise").await?;
    }

    for (client, text) in [(fixture.one(), "the second"), (fixture.other(), "the third, and longer")] {
        extended(&fixture, client, &claim, Some(text), false).await?;
        expect_description(&fixture, &claim, Some(text), "after an extension with a different description")
            .await?;
    }

    fixture.one().release(&claim).await.map(drop)
}

async fn what_is_restored_brings_its_description(fixture: Fixture) -> TestResult {
    let earlier = fixture.claim()?;
    described(&fixture, fixture.other(), &earlier, Some("an earlier owner")).await?;
    fixture.other().release(&earlier).await?;

    for text in [None, Some("restored")] {
        let claim = fixture.rival(&earlier)?;
        extended(&fixture, fixture.one(), &claim, text, true).await?;
        expect_description(&fixture, &claim, text, "after a restoring extension").await?;
        fixture.one().release(&claim).await?;
    }
    Ok(())
}
