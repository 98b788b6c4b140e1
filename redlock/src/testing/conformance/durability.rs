//! Checks of durability and of the marker.

use std::time::Duration;

use super::bench::{Bench, MOMENT};
use super::check::{Stop, TestResult, checks, demand};
use super::client::{Claim, Client, fence};
use super::stage::node_set;
use crate::id::FencingToken;
use crate::node::{
    Effect, Incarnation, Mark, MarkRequest, Marker, MemoryStatus, NodeErrorKind, NodeSetConfig,
    RefusalReason, Reply,
};

checks! {
    another_clients_mark_is_seen [Marker]:
        "A change of the marker shows in how the node stands, also to other clients once they have asked.";
    a_grant_names_the_memory_that_holds_it [Marker]:
        "A grant, and the node itself, name the memory that the marker names.";
    a_quarantine_grants_nothing_new [Marker]: "In quarantine a node grants nothing new, and says how long that lasts.";
    owners_go_on_in_quarantine [Marker]: "In quarantine releases, extensions and restoring go on.";
    a_quarantine_lasts_its_time [Marker]:
        "A quarantine counts from the making of the marker, in the node's own time; it is not ended before.";
    to_init_admits_at_once [Marker]:
        "To say that nobody holds a lock admits the node at once, in the memory that it has.";
    to_join_changes_the_charter_alone [Marker]: "Joining changes the charter alone, and only in quarantine.";
    counters_begin_above_the_floor [Marker, Fencing]: "Fencing counters begin above the floor, which is never lowered.";
    a_node_that_forgot_grants_nothing [Marker, Forgetting]:
        "A node without a marker of its present memory grants nothing.";
    roster_is_swapped_atomically [Marker]:
        "A node that keeps a roster replaces only the expected one, and shows it to every client.";
    locks_outlive_a_restart [Durable, Restarting]:
        "A durable store keeps locks and counters over a restart of its processes.";
}

const MINUTE: Duration = Duration::from_secs(60);

/// Changes the marker through one client, and returns the node's new status.
async fn mark(bench: &Bench, mark: Mark) -> TestResult<MemoryStatus> {
    bench.one().mark(MarkRequest::new(node_set(), mark)).await
}

fn marked(status: MemoryStatus) -> TestResult<Marker> {
    match status {
        MemoryStatus::Marked(marker) => Ok(marker),
        other => Err(Stop::new("a node that has a marker", format!("{other:?}"))),
    }
}

/// A new incarnation, with a quarantine of this length.
async fn quarantined(bench: &Bench, lasts: Duration) -> TestResult<Marker> {
    let incarnation = Incarnation::new(bench.now().as_nanos());
    let marker = marked(mark(bench, Mark::Quarantine { incarnation, lasts }).await?)?;
    let is_new = marker.incarnation == incarnation && marker.floor.is_none() && marker.charter == node_set();
    demand!(is_new, "the marker of a new memory in quarantine"; "{marker:?}");
    Ok(marker)
}

async fn admitted(bench: &Bench) -> TestResult {
    bench.stage.init(bench.one()).await?;
    bench.agree().await
}

/// Asks for a name that nobody has; `true` if it was granted.
async fn is_granted(bench: &Bench, client: &Client, claim: &Claim) -> TestResult<bool> {
    match client.node.clone().acquire(client.acquisition(claim, bench.long())).await {
        Ok(Reply::Granted(_)) => Ok(true),
        Ok(Reply::Refused(refusal)) if refusal.reason == RefusalReason::Quarantined => Ok(false),
        Err(error) if error.kind == NodeErrorKind::NotReady && error.effect == Effect::None => Ok(false),
        other => Err(Stop::new("a grant, or a refusal because of the marker", format!("{other:?}"))),
    }
}

async fn another_clients_mark_is_seen(bench: Bench) -> TestResult {
    let before = marked(bench.one().node.standing())?;
    let floor = bench.one().node_micros().0 + 2_000_000;
    let raised = marked(mark(&bench, Mark::Raise { floor }).await?)?;
    let now = bench.one().node.standing();
    demand!(now == MemoryStatus::Marked(raised), "how it stands is what the change has returned";
        "{now:?} and {raised:?}");
    let expected = Marker { floor: before.floor.map(|old| old.max(floor)), ..before };
    demand!(raised == expected, "a raised floor, and nothing else is changed"; "{raised:?}");
    bench.agree().await?;
    let claim = bench.claim()?;
    bench.other().acquire(&claim, bench.long()).await?.granted("what is asked behind another's mark")?;
    bench.other().release(&claim).await.map(drop)
}

async fn roster_is_swapped_atomically(bench: Bench) -> TestResult {
    let Some(before) = bench.one().roster().await? else { return Ok(()) };
    let new = [&before[..], b"\nmore"].concat();
    let Some(stored) = bench.one().swap_roster(&before, &new).await? else { return Ok(()) };
    demand!(stored == new, "the new roster"; "{stored:?}");
    let stored = bench.other().swap_roster(&before, b"outdated").await?;
    demand!(stored.as_ref() == Some(&new), "no change of a roster that is not the expected one"; "{stored:?}");
    let shown = bench.other().roster().await?;
    demand!(shown.as_ref() == Some(&new), "the stored roster in a probe"; "{shown:?}");
    bench.one().swap_roster(&new, &before).await.map(drop)
}

async fn a_grant_names_the_memory_that_holds_it(bench: Bench) -> TestResult {
    let marker = marked(bench.one().node.standing())?;
    for client in [bench.one(), bench.other()] {
        let claim = bench.claim()?;
        let granted = client.acquire(&claim, bench.long()).await?.granted("a name that nobody has")?;
        let extended = client.extend(&claim, bench.long()).await?.granted("an owner's extension")?;
        let named = [granted.value.incarnation, extended.value.incarnation, client.node.incarnation()];
        let is_named = named.iter().all(|named| *named == Some(marker.incarnation));
        demand!(is_named, "the memory of the marker, by grant, extension and node";
            "{named:?} and {}", marker.incarnation);
        client.release(&claim).await?;
    }
    Ok(())
}

async fn a_quarantine_grants_nothing_new(bench: Bench) -> TestResult {
    quarantined(&bench, MINUTE).await?;
    let expected = "nothing new in quarantine";
    // The other client does not know of it yet.
    for client in [bench.other(), bench.one()] {
        let claim = bench.claim()?;
        demand!(!is_granted(&bench, client, &claim).await?, expected; "a grant");
        bench.stays_free(&claim, "behind a refusal in quarantine").await?;
    }
    bench.agree().await?;
    for client in [bench.one(), bench.other()] {
        let reply = client.acquire(&bench.claim()?, bench.long()).await?;
        let left = reply.refused(RefusalReason::Quarantined, "what is new in quarantine")?.value.remaining;
        let is_right = left.is_some_and(|left| left > MINUTE / 2 && left <= MINUTE + MINUTE / 10);
        demand!(is_right, "how long the quarantine lasts: a minute or less"; "{left:?}");
    }
    admitted(&bench).await
}

async fn owners_go_on_in_quarantine(bench: Bench) -> TestResult {
    let (kept, _) = bench.held_by(bench.one(), bench.long()).await?;
    let (gone, _) = bench.held_by(bench.other(), bench.long()).await?;
    quarantined(&bench, MINUTE).await?;
    bench.agree().await?;
    for client in [bench.one(), bench.other()] {
        client.extend(&kept, bench.long()).await?.granted("an owner's extension in quarantine")?;
    }
    bench.other().gives_back(&gone, true, "an owner's release in quarantine").await?;
    bench.stays_free(&gone, "behind a release in quarantine").await?;
    let lost = bench.claim()?;
    bench.other().restore(&lost, bench.long()).await?.granted("restoring in quarantine")?;
    bench.stays_held(&lost, "restored in quarantine").await?;
    bench.other().release(&lost).await?;
    bench.one().release(&kept).await?;
    admitted(&bench).await
}

async fn a_quarantine_lasts_its_time(bench: Bench) -> TestResult {
    let (before, uncertainty) = bench.one().node_micros();
    let marker = quarantined(&bench, MINUTE).await?;
    let minute = 60_000_000;
    demand!(marker.until + uncertainty >= before + minute, "a quarantine of a minute from now on";
        "until {}, and it was {before}", marker.until);
    let floor = before;
    let early = marked(mark(&bench, Mark::Admit { floor }).await?)?;
    demand!(early.floor.is_none(), "a quarantine is not ended before its time"; "{early:?}");
    let granted = is_granted(&bench, bench.one(), &bench.claim()?).await?;
    demand!(!granted, "nothing new before the quarantine is over"; "a grant");

    let marker = quarantined(&bench, Duration::from_millis(150)).await?;
    bench
        .eventually("a quarantine that can be ended when it is over", async || {
            let status = marked(mark(&bench, Mark::Admit { floor }).await?)?;
            Ok(if status.floor == Some(floor) { Ok(()) } else { Err(format!("{status:?}")) })
        })
        .await?;
    let (now, uncertainty) = bench.one().node_micros();
    demand!(now + uncertainty >= marker.until, "a quarantine is not ended before its time";
        "it was {now}, and should last until {}", marker.until);
    bench.agree().await?;
    let claim = bench.claim()?;
    bench.other().acquire(&claim, bench.long()).await?.granted("what is new behind a quarantine")?;
    bench.other().release(&claim).await.map(drop)
}

async fn to_init_admits_at_once(bench: Bench) -> TestResult {
    let quarantined = quarantined(&bench, MINUTE).await?;
    let floor = bench.one().node_micros().0 + 1_000_000;
    let incarnation = Incarnation::new(7);
    let marker = marked(mark(&bench, Mark::Init { incarnation, floor }).await?)?;
    let is_right = marker.incarnation == quarantined.incarnation && marker.floor == Some(floor);
    demand!(is_right, "the memory that it had, admitted with this floor"; "{marker:?}");
    bench.agree().await?;
    for client in [bench.one(), bench.other()] {
        let claim = bench.claim()?;
        client.acquire(&claim, bench.long()).await?.granted("what is new on a node that was admitted")?;
        client.release(&claim).await?;
    }
    Ok(())
}

async fn to_join_changes_the_charter_alone(bench: Bench) -> TestResult {
    let joined = NodeSetConfig { epoch: 1, nodes: 3, quorum: 2, ..node_set() };
    let join = || MarkRequest::new(joined, Mark::Join);
    let before = marked(bench.one().node.standing())?;
    let after = marked(bench.one().mark(join()).await?)?;
    demand!(before == after, "nobody joins a node that was admitted"; "{before:?} and {after:?}");
    let before = quarantined(&bench, MINUTE).await?;
    let after = marked(bench.one().mark(join()).await?)?;
    let expected = Marker { charter: joined, ..before };
    demand!(after == expected, "joining changes the charter, and nothing else";
        "{after:?} instead of {expected:?}");
    admitted(&bench).await
}

async fn counters_begin_above_the_floor(bench: Bench) -> TestResult {
    let floor = bench.one().node_micros().0 + 5_000_000;
    for wanted in [floor, 1] {
        let marker = marked(mark(&bench, Mark::Raise { floor: wanted }).await?)?;
        demand!(marker.floor.is_some_and(|at| at >= floor), "a floor that is raised, never lowered";
            "{:?} behind a raise to {floor} and {wanted}", marker.floor);
        bench.agree().await?;
        for client in [bench.one(), bench.other()] {
            let claim = bench.claim()?;
            let reply = client.acquire_fenced(&claim, bench.long(), fence(0, 1)).await?;
            let counter = reply.granted("a name that nobody has")?.counter()?;
            let is_above = counter > floor && FencingToken::new(counter).is_some();
            demand!(is_above, "a counter above the floor"; "{counter}, and the floor is {floor}");
            client.release(&claim).await?;
        }
    }
    bench.stage.init(bench.one()).await?;
    let marker = marked(bench.one().node.standing())?;
    demand!(marker.floor.is_some_and(|at| at >= floor), "a floor that initialising does not lower";
        "{:?} instead of {floor}", marker.floor);
    bench.agree().await
}

async fn a_node_that_forgot_grants_nothing(bench: Bench) -> TestResult {
    let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
    if let Some(forget) = &bench.stage.subject.forget {
        forget();
    }
    let expected = "nothing from a node whose memory is new";
    for client in [bench.one(), bench.other(), bench.one()] {
        let granted = is_granted(&bench, client, &bench.rival(&claim)?).await?;
        demand!(!granted, expected; "a grant");
    }
    let is_unmarked = |client: &Client| matches!(client.node.standing(), MemoryStatus::Unmarked(_));
    for client in [bench.one(), bench.other()] {
        let condition = async || {
            let probed = client.probe().await.map(drop).map_err(|stop| stop.found);
            Ok(probed.and(if is_unmarked(client) { Ok(()) } else { Err("a marker".to_owned()) }))
        };
        client.eventually("a client that sees that the marker has gone", condition).await?;
    }
    for client in [bench.one(), bench.other()] {
        let granted = is_granted(&bench, client, &bench.rival(&claim)?).await?;
        demand!(!granted, expected; "a grant");
    }
    admitted(&bench).await
}

async fn locks_outlive_a_restart(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let request = bench.fenced(&claim, bench.long());
    let fence = request.fence;
    let before = bench.one().send_acquire(request).await?.granted("a name that nobody has")?.value;
    if let Some(restart) = &bench.stage.subject.restart {
        restart();
    }
    bench.be_ready().await?;
    for client in [bench.one(), bench.other()].repeat(4) {
        let inspection = until_reply(&bench, async || client.inspect(&claim.name).await).await?;
        demand!(inspection.value.held, "a lock that is held after a restart"; "{inspection:?}");
        bench.sleep(MOMENT / 8).await;
    }
    let rival = bench.rival(&claim)?;
    let acquire = async || {
        let mut request = bench.other().acquisition(&rival, bench.long());
        request.fence = fence;
        bench.other().send_acquire(request).await
    };
    until_reply(&bench, &acquire).await?.refused(RefusalReason::Held, "what was held before a restart")?;
    until_reply(&bench, async || bench.one().release(&claim).await).await?;
    let after = until_reply(&bench, &acquire).await?.granted("what was released")?.value;
    let rises = before.counter.is_none() || after.counter > before.counter;
    demand!(rises, "a counter that goes on behind a restart"; "{after:?} behind {before:?}");
    until_reply(&bench, async || bench.other().release(&rival).await).await.map(drop)
}

/// Repeats an idempotent request until it gets a reply. A store may reply to probes while it still recovers.
async fn until_reply<T>(bench: &Bench, request: impl AsyncFn() -> TestResult<T>) -> TestResult<T> {
    let deadline = bench.now().saturating_add(std::time::Duration::from_secs(60));
    loop {
        match request().await {
            Err(_) if bench.now() < deadline => bench.sleep(MOMENT).await,
            reply => return reply,
        }
    }
}
