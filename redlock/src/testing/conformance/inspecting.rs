//! Checks of inspections and probes.

use super::bench::Bench;
use super::check::{TestResult, checks, demand};
use crate::node::{Effect, Identity, Mark, MarkRequest, MemoryStatus};

checks! {
    a_look_agrees_with_what_was_done: "A look shows who has the name, and for how long.";
    a_look_changes_nothing: "A look at a name takes, prolongs and frees nothing.";
    an_examination_changes_nothing: "An examination can be repeated, and changes nothing.";
    the_address_tells_no_secret:
        "The address stays the same, for every client of the store, and neither it nor what is printed of a node tells a secret.";
    abilities_stay_the_same: "What a node can do is fixed for its life, and the same for every client of the store.";
    a_probe_says_the_same_again: "A probe is idempotent, and two clients of one store see one instance.";
    no_counter_is_above_the_ceiling [Fencing]:
        "No fencing counter of the node is above the ceiling that a probe states.";
    a_clock_that_can_be_set_is_told [SettableClock]: "A node whose clock can be set tells the time.";
    without_a_marker_there_is_nothing_to_mark [NoMarker]:
        "A node that keeps no marker says so, and refuses to change one.";
}

async fn a_look_agrees_with_what_was_done(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let free = bench.one().inspect(&claim.name).await?.value;
    let is_free = !free.held && free.remaining.is_none() && free.counter.is_none();
    demand!(is_free, "a look at what nobody ever had shows nothing"; "{free:?}");
    let sent = bench.one().acquire(&claim, bench.long()).await?.granted("a name that nobody has")?.sent;
    for client in [bench.one(), bench.other()] {
        let inspection = client.inspect(&claim.name).await?;
        let is_right = |left| bench.is_left(left, inspection.received, sent, bench.long());
        let is_held = inspection.value.held && inspection.value.remaining.is_some_and(is_right);
        demand!(is_held, "a look shows that the name is held, and for how long";
            "{:?}, after {:?}", inspection.value, inspection.received.saturating_since(sent));
    }
    bench.one().release(&claim).await?;
    let free = bench.other().inspect(&claim.name).await?.value;
    demand!(!free.held && free.remaining.is_none(), "a look shows that it was released"; "{free:?}");
    Ok(())
}

async fn a_look_changes_nothing(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    for client in [bench.one(), bench.other(), bench.one()] {
        client.inspect(&claim.name).await?;
    }
    bench.one().acquire(&claim, bench.short()).await?.granted("a name that was looked at")?;
    // Inspects the lock repeatedly, until it has expired.
    bench.becomes_free(&claim, "a lock that is looked at ends").await?;
    let (held, _) = bench.held_by(bench.one(), bench.long()).await?;
    bench.other().inspect(&held.name).await?;
    bench.one().gives_back(&held, true, "an owner keeps what was looked at").await
}

async fn an_examination_changes_nothing(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    let free = bench.claim()?;
    for client in [bench.one(), bench.other(), bench.one()] {
        client.reply("an examination", client.node.clone().examine()).await?;
    }
    bench.stays_held(&claim, "behind an examination").await?;
    bench.stays_free(&free, "behind an examination").await?;
    bench.one().release(&claim).await.map(drop)
}

async fn the_address_tells_no_secret(bench: Bench) -> TestResult {
    let (one, other) = (&bench.one().node, &bench.other().node);
    let address = one.address().to_owned();
    demand!(!address.is_empty(), "a node has an address"; "an empty one");
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    bench.one().release(&claim).await?;
    demand!(one.address() == address && other.address() == address, "one address for one store";
        "{address:?}, {:?} and {:?}", one.address(), other.address());
    let identity = bench.one().probe().await?;
    let owner = claim.owner.to_hex();
    let shown = [address, format!("{one:?}"), format!("{identity:?}")];
    let secrets = bench.stage.subject.secrets.iter().chain([&owner]).filter(|secret| !secret.is_empty());
    for secret in secrets {
        let is_shown = shown.iter().any(|text| text.contains(secret.as_str()));
        demand!(!is_shown, "no secret in the address, the identity, or what is printed of the node";
            "one of the subject's secrets, or an owner token");
    }
    Ok(())
}

async fn abilities_stay_the_same(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    bench.other().release(&claim).await?;
    for client in [bench.one(), bench.other(), bench.one()] {
        let (before, now) = (bench.stage.abilities, client.node.abilities());
        demand!(before == now, "the same abilities at every look"; "{before:?} and {now:?}");
    }
    Ok(())
}

async fn a_probe_says_the_same_again(bench: Bench) -> TestResult {
    // Counter bounds rise with time.
    let lasting = |identity: Identity| (identity.instance, identity.version);
    let first = lasting(bench.one().probe().await?);
    for client in [bench.one(), bench.other(), bench.one()] {
        let again = lasting(client.probe().await?);
        demand!(first == again, "every probe names the same instance and version"; "{first:?} and {again:?}");
    }
    Ok(())
}

async fn no_counter_is_above_the_ceiling(bench: Bench) -> TestResult {
    let (claim, counter) = bench.counted(bench.long()).await?;
    let mut highest = counter;
    for ahead in [0, 3_600_000_000] {
        if ahead > 0 {
            highest = counter + ahead;
            bench.one().raise(&claim, bench.long(), highest).await?.granted("an owner's raise")?;
        }
        for client in [bench.one(), bench.other()] {
            let Some(bound) = client.probe().await?.ceiling else { continue };
            demand!(bound >= highest, "a ceiling that no counter is above";
                "{bound}, and a counter stands at {highest}");
        }
    }
    bench.one().release(&claim).await.map(drop)
}

async fn a_clock_that_can_be_set_is_told(bench: Bench) -> TestResult {
    for client in [bench.one(), bench.other()] {
        let (claim, _) = bench.held_by(client, bench.long()).await?;
        client.release(&claim).await?;
        let reading = client.node.clock();
        let is_sound = |now| reading.is_some_and(|read| read.least <= read.most && read.taken <= now);
        demand!(is_sound(bench.now()), "a reading of the clock behind an answer"; "{reading:?}");
    }
    Ok(())
}

async fn without_a_marker_there_is_nothing_to_mark(bench: Bench) -> TestResult {
    let request = MarkRequest::new(super::stage::node_set(), Mark::Raise { floor: 1 });
    let marked = bench.one().node.clone().mark(request).await;
    let is_refused = match &marked {
        Ok(status) => *status == MemoryStatus::Unguarded,
        Err(error) => error.effect == Effect::None,
    };
    demand!(is_refused, "no marker is made where none is kept"; "{marked:?}");
    let status = bench.one().node.standing();
    demand!(status == MemoryStatus::Unguarded, "it keeps no marker still"; "{status:?}");
    Ok(())
}
