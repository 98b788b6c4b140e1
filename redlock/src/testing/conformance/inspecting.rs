//! Checks of inspections and probes.

use super::check::{TestResult, checks, ensure};
use super::fixture::Fixture;
use crate::node::{Effect, Identity, Mark, MarkRequest, MemoryStatus};

checks! {
    a_look_agrees_with_what_was_done: "An inspection shows who has the name, and for how long.";
    a_look_changes_nothing: "An inspection of a name takes, prolongs and frees nothing.";
    an_examination_changes_nothing: "An examination can be repeated, and changes nothing.";
    the_address_tells_no_secret:
        "The address stays the same, for every client of the store, and neither it nor what is printed of a \
         node tells a secret.";
    abilities_stay_the_same:
        "What a node can do is fixed for its life, and the same for every client of the store.";
    a_probe_says_the_same_again: "A probe is idempotent, and two clients of one store see one instance.";
    no_counter_is_above_the_ceiling [Fencing]:
        "No fencing counter of the node is above the ceiling that a probe states.";
    a_clock_that_can_be_set_is_told [SettableClock]: "A node whose clock can be set tells the time.";
    without_a_marker_there_is_nothing_to_mark [NoMarker]:
        "A node that keeps no marker says so, and refuses to change one.";
}

async fn a_look_agrees_with_what_was_done(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let free = fixture.one().inspect(&claim.name).await?.value;
    let is_free = !free.held && free.remaining.is_none() && free.counter.is_none();
    ensure!(is_free, "an inspection of an unused name shows nothing"; "{free:?}");

    let sent = fixture.one().acquire(&claim, fixture.long()).await?.granted("a free name")?.sent;
    for client in [fixture.one(), fixture.other()] {
        let inspection = client.inspect(&claim.name).await?;
        let is_held = inspection.value.held
            && fixture.fits_long_ttl(inspection.value.remaining, inspection.received, sent);
        ensure!(is_held, "an inspection shows that the name is held, and for how long";
            "{:?}, after {:?}", inspection.value, inspection.received.saturating_since(sent));
    }

    fixture.one().release(&claim).await?;
    let free = fixture.other().inspect(&claim.name).await?.value;
    ensure!(!free.held && free.remaining.is_none(), "an inspection shows that it was released"; "{free:?}");
    Ok(())
}

async fn a_look_changes_nothing(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    for client in [fixture.one(), fixture.other(), fixture.one()] {
        client.inspect(&claim.name).await?;
    }
    fixture.one().acquire(&claim, fixture.short()).await?.granted("a name that was looked at")?;

    // Inspects the lock repeatedly, until it has expired.
    fixture.becomes_free(&claim, "a lock that is looked at ends").await?;

    let (held, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.other().inspect(&held.name).await?;
    fixture.one().expect_release(&held, true, "an owner keeps what was looked at").await
}

async fn an_examination_changes_nothing(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let free = fixture.claim()?;
    for client in [fixture.one(), fixture.other(), fixture.one()] {
        client.reply("an examination", client.node().examine()).await?;
    }

    fixture.stays_held(&claim, "after an examination").await?;
    fixture.stays_free(&free, "after an examination").await?;
    fixture.one().release(&claim).await.map(drop)
}

async fn the_address_tells_no_secret(fixture: Fixture) -> TestResult {
    let one = &fixture.one().node;
    let other = &fixture.other().node;
    let address = one.address().to_owned();
    ensure!(!address.is_empty(), "a node has an address"; "an empty one");

    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.one().release(&claim).await?;
    ensure!(one.address() == address && other.address() == address, "one address for one store";
        "{address:?}, {:?} and {:?}", one.address(), other.address());

    let identity = fixture.one().probe().await?;
    let owner = claim.owner.to_hex();
    let shown = [address, format!("{one:?}"), format!("{identity:?}")];
    let secrets = fixture.stage.subject.secrets.iter().chain([&owner]).filter(|secret| !secret.is_empty());
    for secret in secrets {
        let is_shown = shown.iter().any(|text| text.contains(secret.as_str()));
        ensure!(!is_shown, "no secret in the address, the identity, or what is printed of the node";
            "one of the subject's secrets, or an owner token");
    }
    Ok(())
}

async fn abilities_stay_the_same(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    fixture.other().release(&claim).await?;

    for client in [fixture.one(), fixture.other(), fixture.one()] {
        let before = fixture.stage.abilities;
        let now = client.node.abilities();
        ensure!(before == now, "the same abilities at every look"; "{before:?} and {now:?}");
    }
    Ok(())
}

async fn a_probe_says_the_same_again(fixture: Fixture) -> TestResult {
    let first = stable_part(fixture.one().probe().await?);
    for client in [fixture.one(), fixture.other(), fixture.one()] {
        let again = stable_part(client.probe().await?);
        ensure!(first == again, "every probe names the same instance and version"; "{first:?} and {again:?}");
    }
    Ok(())
}

/// Leaves out the counter bound, which rises with time.
fn stable_part(identity: Identity) -> impl PartialEq + std::fmt::Debug {
    (identity.instance, identity.version)
}

async fn no_counter_is_above_the_ceiling(fixture: Fixture) -> TestResult {
    let (claim, counter) = fixture.counted(fixture.long()).await?;
    let mut highest = counter;

    for ahead in [0, 3_600_000_000] {
        if ahead > 0 {
            highest = counter + ahead;
            fixture.one().raise(&claim, fixture.long(), highest).await?.granted("an owner's raise")?;
        }

        for client in [fixture.one(), fixture.other()] {
            let Some(bound) = client.probe().await?.ceiling else { continue };
            ensure!(bound >= highest, "a ceiling that no counter is above";
                "{bound}, and a counter stands at {highest}");
        }
    }

    fixture.one().release(&claim).await.map(drop)
}

async fn a_clock_that_can_be_set_is_told(fixture: Fixture) -> TestResult {
    for client in [fixture.one(), fixture.other()] {
        let (claim, _) = fixture.held_by(client, fixture.long()).await?;
        client.release(&claim).await?;

        let reading = client.node.clock();
        let now = fixture.now();
        let is_sound = reading.is_some_and(|reading| reading.least <= reading.most && reading.taken <= now);
        ensure!(is_sound, "a reading of the clock after an answer"; "{reading:?}");
    }
    Ok(())
}

async fn without_a_marker_there_is_nothing_to_mark(fixture: Fixture) -> TestResult {
    let request = MarkRequest::new(super::stage::node_set(), Mark::Raise { floor: 1 });
    let marked = fixture.one().node().mark(request).await;
    let is_refused = match &marked {
        Ok(status) => *status == MemoryStatus::Unguarded,
        Err(error) => error.effect == Effect::None,
    };
    ensure!(is_refused, "no marker is made where none is kept"; "{marked:?}");

    let status = fixture.one().node.memory_status();
    ensure!(status == MemoryStatus::Unguarded, "it still keeps no marker"; "{status:?}");
    Ok(())
}
