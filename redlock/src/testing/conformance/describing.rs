//! Checks of descriptions and owner ids.

use super::bench::Bench;
use super::check::{TestResult, checks, demand};
use super::client::{Claim, Client, to};
use crate::node::{AcquireRequest, Description, ExtendRequest, OwnerId};

checks! {
    a_look_says_whose_it_is [Descriptions]:
        "A look says whose a name is: the same for every client, another for another owner, nobody's when it is free.";
    a_description_is_shown_to_all [Descriptions]:
        "What an owner says of itself when it acquires is shown to every client, byte by byte, up to 1 KiB of it.";
    a_description_goes_with_its_lock [Descriptions]:
        "A description is gone with a release and with the end of the TTL, and the next owner has none but its own.";
    an_extension_leaves_or_changes_a_description [Descriptions]:
        "An extension with a description changes it; one without, and a raise, leave it as it is.";
    what_is_restored_brings_its_description [Descriptions]: "An extension that restores a name brings its description.";
}

fn description_of(text: impl AsRef<str>) -> Option<Description> {
    Some(Description::new(text))
}

/// Checks that both clients see this description.
async fn shows(bench: &Bench, claim: &Claim, description: Option<&Description>, when: &str) -> TestResult {
    let expected = format!("{when}, a look shows {description:?}");
    for client in [bench.one(), bench.other()] {
        let inspection = client.inspect(&claim.name).await?.value;
        demand!(inspection.description.as_ref() == description, expected; "{:?}", inspection.description);
    }
    Ok(())
}

async fn described(bench: &Bench, client: &Client, claim: &Claim, text: Option<Description>) -> TestResult {
    let request = AcquireRequest { description: text, ..bench.fenced(claim, bench.long()) };
    client.send_acquire(request).await?.granted("a name that nobody has").map(drop)
}

/// Extends it with a description, and a fence where there are counters.
async fn extended(
    bench: &Bench,
    client: &Client,
    claim: &Claim,
    text: Option<&str>,
    restore: bool,
) -> TestResult {
    let fence = bench.stage.abilities.fencing.then(|| to(1));
    let plain = client.extension(claim, bench.long());
    let request = ExtendRequest { fence, description: text.and_then(description_of), restore, ..plain };
    client.send_extend(request).await?.granted("an owner's extension, or one that restores").map(drop)
}

async fn a_look_says_whose_it_is(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let rival = bench.rival(&claim)?;
    for (holder, client) in [(&claim, bench.one()), (&rival, bench.other())] {
        client.acquire(holder, bench.long()).await?.granted("the owner's, or a free name")?;
        for client in [bench.one(), bench.other()] {
            let owner = client.inspect(&claim.name).await?.value.owner;
            let is_right = owner == Some(OwnerId::from(&holder.owner));
            let found = if owner.is_some() { "another's" } else { "nobody's, or not told" };
            demand!(is_right, "a look says whose the name is"; "{found}");
        }
        client.release(holder).await?;
        let free = bench.one().inspect(&claim.name).await?.value;
        demand!(free.owner.is_none(), "a name that is free is nobody's"; "{free:?}");
    }
    Ok(())
}

async fn a_description_is_shown_to_all(bench: Bench) -> TestResult {
    let odd = "a\0b\r\nEND\r\n 7 %s {\u{1b}[2J} \u{e9}\u{1f512} ".to_owned();
    for text in ["web-3 812 1700000000000 nightly".to_owned(), odd, " ".to_owned(), "é".repeat(512)] {
        let claim = bench.claim()?;
        described(&bench, bench.one(), &claim, description_of(&text)).await?;
        shows(&bench, &claim, description_of(&text).as_ref(), "behind a grant").await?;
        // A repeated acquire is granted, and stores its description.
        described(&bench, bench.other(), &claim, description_of("again")).await?;
        shows(&bench, &claim, description_of("again").as_ref(), "behind a repeated acquire").await?;
        bench.other().release(&claim).await?;
    }
    Ok(())
}

async fn a_description_goes_with_its_lock(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    described(&bench, bench.one(), &claim, description_of("the first")).await?;
    bench.one().release(&claim).await?;
    shows(&bench, &claim, None, "behind a release").await?;
    let second = bench.rival(&claim)?;
    described(&bench, bench.other(), &second, None).await?;
    shows(&bench, &claim, None, "with an owner who says nothing").await?;
    bench.other().release(&second).await?;
    // An owner without a fence must not inherit the description that is stored with the counter.
    bench.other().acquire(&second, bench.long()).await?.granted("a free name")?;
    shows(&bench, &claim, None, "with an owner who says nothing, and counts nothing").await?;
    bench.other().release(&second).await?;
    let third = bench.rival(&claim)?;
    let request =
        AcquireRequest { description: description_of("the third"), ..bench.fenced(&third, bench.short()) };
    bench.one().send_acquire(request).await?.granted("a free name")?;
    bench.becomes_free(&third, "a lock that ends some time after its TTL").await?;
    shows(&bench, &claim, None, "behind the end of a lock").await?;
    bench.other().acquire(&second, bench.long()).await?.granted("a name whose lock has ended")?;
    shows(&bench, &claim, None, "with an owner who says nothing, behind the end of another's lock").await?;
    bench.other().release(&second).await.map(drop)
}

async fn an_extension_leaves_or_changes_a_description(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    described(&bench, bench.one(), &claim, description_of("the first")).await?;
    for client in [bench.one(), bench.other()] {
        extended(&bench, client, &claim, None, false).await?;
        shows(&bench, &claim, description_of("the first").as_ref(), "behind an extension that says nothing")
            .await?;
    }
    if bench.stage.abilities.fencing {
        let counter = bench.one().inspect(&claim.name).await?.value.counter.unwrap_or_default();
        bench.other().raise(&claim, bench.long(), counter + 5).await?.granted("an owner's raise")?;
        shows(&bench, &claim, description_of("the first").as_ref(), "behind a raise").await?;
    }
    for (client, text) in [(bench.one(), "the second"), (bench.other(), "the third, and longer")] {
        extended(&bench, client, &claim, Some(text), false).await?;
        shows(&bench, &claim, description_of(text).as_ref(), "behind an extension that says something else")
            .await?;
    }
    bench.one().release(&claim).await.map(drop)
}

async fn what_is_restored_brings_its_description(bench: Bench) -> TestResult {
    let earlier = bench.claim()?;
    described(&bench, bench.other(), &earlier, description_of("an earlier owner")).await?;
    bench.other().release(&earlier).await?;
    for text in [None, Some("restored")] {
        let claim = bench.rival(&earlier)?;
        extended(&bench, bench.one(), &claim, text, true).await?;
        shows(&bench, &claim, text.and_then(description_of).as_ref(), "behind a restoring extension").await?;
        bench.one().release(&claim).await?;
    }
    Ok(())
}
