//! Checks of durability and of the marker.

use std::time::Duration;

use super::check::{TestResult, Violation, checks, ensure};
use super::client::{Claim, Client, fence};
use super::fixture::{Fixture, MOMENT};
use super::stage::node_set;
use crate::id::FencingToken;
use crate::node::{
    Effect, Incarnation, Mark, MarkRequest, Marker, MemoryStatus, NodeErrorKind, NodeSetConfig,
    RefusalReason, Reply,
};

checks! {
    another_clients_mark_is_seen [Marker]:
        "A marker change shows in `Node::memory_status`, for other clients too once they have sent a request.";
    a_grant_names_the_memory_that_holds_it [Marker]:
        "A grant, and the node itself, name the memory that the marker names.";
    a_quarantine_grants_nothing_new [Marker]:
        "In quarantine a node grants nothing new, and says how long that lasts.";
    owners_go_on_in_quarantine [Marker]: "In quarantine releases, extensions and restoring go on.";
    a_quarantine_lasts_its_time [Marker]:
        "A quarantine counts from the creation of the marker, on the node's own clock, and cannot be ended early.";
    to_init_admits_at_once [Marker]:
        "To say that nobody holds a lock admits the node at once, in the memory that it has.";
    to_join_changes_the_node_set_alone [Marker]: "Joining changes the node set alone, and only in quarantine.";
    counters_begin_above_the_floor [Marker, Fencing]:
        "Fencing counters begin above the floor, which is never lowered.";
    a_node_that_forgot_grants_nothing [Marker, Forgetting]:
        "A node without a marker of its present memory grants nothing.";
    roster_is_swapped_atomically [Marker]:
        "A node that keeps a roster replaces only the expected one, and shows it to every client.";
    locks_outlive_a_restart [Durable, Restarting]:
        "A durable store keeps locks and counters over a restart of its processes.";
}

const MINUTE: Duration = Duration::from_secs(60);

/// Changes the marker through one client, and returns the node's new status.
async fn mark(fixture: &Fixture, mark: Mark) -> TestResult<MemoryStatus> {
    fixture.one().mark(MarkRequest::new(node_set(), mark)).await
}

fn marked(status: MemoryStatus) -> TestResult<Marker> {
    match status {
        MemoryStatus::Marked(marker) => Ok(marker),
        other => Err(Violation::new("a node that has a marker", format!("{other:?}"))),
    }
}

/// A new incarnation, with a quarantine of this length.
async fn quarantined(fixture: &Fixture, lasts: Duration) -> TestResult<Marker> {
    let incarnation = Incarnation::new(fixture.now().as_nanos());
    let marker = marked(mark(fixture, Mark::Quarantine { incarnation, lasts }).await?)?;

    let is_new = marker.incarnation == incarnation && marker.floor.is_none() && marker.node_set == node_set();
    ensure!(is_new, "the marker of a new memory in quarantine"; "{marker:?}");
    Ok(marker)
}

async fn admitted(fixture: &Fixture) -> TestResult {
    fixture.stage.init(fixture.one()).await?;
    fixture.agree().await
}

/// Asks for a name that nobody has; `true` if it was granted.
async fn is_granted(fixture: &Fixture, client: &Client, claim: &Claim) -> TestResult<bool> {
    match client.node().acquire(client.acquisition(claim, fixture.long())).await {
        Ok(Reply::Granted(_)) => Ok(true),
        Ok(Reply::Refused(refusal)) if refusal.reason == RefusalReason::Quarantined => Ok(false),
        Err(error) if error.kind == NodeErrorKind::NotReady && error.effect == Effect::None => Ok(false),
        other => Err(Violation::new("a grant, or a refusal because of the marker", format!("{other:?}"))),
    }
}

async fn another_clients_mark_is_seen(fixture: Fixture) -> TestResult {
    let before = marked(fixture.one().node.memory_status())?;
    let floor = fixture.one().node_micros().0 + 2_000_000;
    let raised = marked(mark(&fixture, Mark::Raise { floor }).await?)?;

    let now = fixture.one().node.memory_status();
    ensure!(now == MemoryStatus::Marked(raised), "`Node::memory_status` matches the result of the change";
        "{now:?} and {raised:?}");

    let expected = Marker { floor: before.floor.map(|old| old.max(floor)), ..before };
    ensure!(raised == expected, "a raised floor, and nothing else is changed"; "{raised:?}");

    fixture.agree().await?;
    let claim = fixture.claim()?;
    fixture.other().acquire(&claim, fixture.long()).await?.granted("what is asked after another's mark")?;
    fixture.other().release(&claim).await.map(drop)
}

async fn roster_is_swapped_atomically(fixture: Fixture) -> TestResult {
    let Some(before) = fixture.one().roster().await? else { return Ok(()) };
    let new = [&before[..], b"\nmore"].concat();
    let Some(stored) = fixture.one().swap_roster(&before, &new).await? else { return Ok(()) };
    ensure!(stored == new, "the new roster"; "{stored:?}");

    let stored = fixture.other().swap_roster(&before, b"outdated").await?;
    ensure!(stored.as_ref() == Some(&new), "no change of a roster that is not the expected one";
        "{stored:?}");

    let shown = fixture.other().roster().await?;
    ensure!(shown.as_ref() == Some(&new), "the stored roster in a probe"; "{shown:?}");

    fixture.one().swap_roster(&new, &before).await.map(drop)
}

async fn a_grant_names_the_memory_that_holds_it(fixture: Fixture) -> TestResult {
    let marker = marked(fixture.one().node.memory_status())?;
    for client in [fixture.one(), fixture.other()] {
        let claim = fixture.claim()?;
        let granted = client.acquire(&claim, fixture.long()).await?.granted("a free name")?;
        let extended = client.extend(&claim, fixture.long()).await?.granted("an owner's extension")?;

        let named = [granted.value.incarnation, extended.value.incarnation, client.node.incarnation()];
        let is_named = named.iter().all(|named| *named == Some(marker.incarnation));
        ensure!(is_named, "the memory of the marker, by grant, extension and node";
            "{named:?} and {}", marker.incarnation);

        client.release(&claim).await?;
    }
    Ok(())
}

async fn a_quarantine_grants_nothing_new(fixture: Fixture) -> TestResult {
    quarantined(&fixture, MINUTE).await?;
    let expected = "nothing new in quarantine";

    // The other client does not know of it yet.
    for client in [fixture.other(), fixture.one()] {
        let claim = fixture.claim()?;
        ensure!(!is_granted(&fixture, client, &claim).await?, expected; "a grant");
        fixture.stays_free(&claim, "after a refusal in quarantine").await?;
    }

    fixture.agree().await?;
    for client in [fixture.one(), fixture.other()] {
        let reply = client.acquire(&fixture.claim()?, fixture.long()).await?;
        let left = reply.refused(RefusalReason::Quarantined, "a new lock during quarantine")?.value.remaining;
        let is_right = left.is_some_and(|left| left > MINUTE / 2 && left <= MINUTE + MINUTE / 10);
        ensure!(is_right, "how long the quarantine lasts: a minute or less"; "{left:?}");
    }

    admitted(&fixture).await
}

async fn owners_go_on_in_quarantine(fixture: Fixture) -> TestResult {
    let (kept, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let (gone, _) = fixture.held_by(fixture.other(), fixture.long()).await?;
    quarantined(&fixture, MINUTE).await?;
    fixture.agree().await?;

    for client in [fixture.one(), fixture.other()] {
        client.extend(&kept, fixture.long()).await?.granted("an owner's extension in quarantine")?;
    }

    fixture.other().expect_release(&gone, true, "an owner's release in quarantine").await?;
    fixture.stays_free(&gone, "after a release in quarantine").await?;

    let lost = fixture.claim()?;
    fixture.other().restore(&lost, fixture.long()).await?.granted("restoring in quarantine")?;
    fixture.stays_held(&lost, "restored in quarantine").await?;

    fixture.other().release(&lost).await?;
    fixture.one().release(&kept).await?;
    admitted(&fixture).await
}

async fn a_quarantine_lasts_its_time(fixture: Fixture) -> TestResult {
    let (before, uncertainty) = fixture.one().node_micros();
    let marker = quarantined(&fixture, MINUTE).await?;
    let minute = 60_000_000;
    ensure!(marker.until + uncertainty >= before + minute, "a quarantine of a minute from now on";
        "until {}, and it was {before}", marker.until);

    let floor = before;
    let early = marked(mark(&fixture, Mark::Admit { floor }).await?)?;
    ensure!(early.floor.is_none(), "a quarantine is not ended before its time"; "{early:?}");
    let granted = is_granted(&fixture, fixture.one(), &fixture.claim()?).await?;
    ensure!(!granted, "nothing new before the quarantine is over"; "a grant");

    let marker = quarantined(&fixture, Duration::from_millis(150)).await?;
    fixture
        .eventually("a quarantine that can be ended when it is over", async || {
            let status = marked(mark(&fixture, Mark::Admit { floor }).await?)?;
            Ok(if status.floor == Some(floor) { Ok(()) } else { Err(format!("{status:?}")) })
        })
        .await?;

    let (now, uncertainty) = fixture.one().node_micros();
    ensure!(now + uncertainty >= marker.until, "a quarantine is not ended before its time";
        "it was {now}, and should last until {}", marker.until);

    fixture.agree().await?;
    let claim = fixture.claim()?;
    fixture.other().acquire(&claim, fixture.long()).await?.granted("a new lock after a quarantine")?;
    fixture.other().release(&claim).await.map(drop)
}

async fn to_init_admits_at_once(fixture: Fixture) -> TestResult {
    let quarantined = quarantined(&fixture, MINUTE).await?;
    let floor = fixture.one().node_micros().0 + 1_000_000;
    let incarnation = Incarnation::new(7);
    let marker = marked(mark(&fixture, Mark::Init { incarnation, floor }).await?)?;

    let is_right = marker.incarnation == quarantined.incarnation && marker.floor == Some(floor);
    ensure!(is_right, "the memory that it had, admitted with this floor"; "{marker:?}");

    fixture.agree().await?;
    for client in [fixture.one(), fixture.other()] {
        let claim = fixture.claim()?;
        client.acquire(&claim, fixture.long()).await?.granted("a new lock on an admitted node")?;
        client.release(&claim).await?;
    }
    Ok(())
}

async fn to_join_changes_the_node_set_alone(fixture: Fixture) -> TestResult {
    let joined = NodeSetConfig { epoch: 1, nodes: 3, quorum: 2, ..node_set() };

    let before = marked(fixture.one().node.memory_status())?;
    let after = marked(fixture.one().mark(MarkRequest::new(joined, Mark::Join)).await?)?;
    ensure!(before == after, "nobody joins a node that was admitted"; "{before:?} and {after:?}");

    let before = quarantined(&fixture, MINUTE).await?;
    let after = marked(fixture.one().mark(MarkRequest::new(joined, Mark::Join)).await?)?;
    let expected = Marker { node_set: joined, ..before };
    ensure!(after == expected, "joining changes the node set, and nothing else";
        "{after:?} instead of {expected:?}");

    admitted(&fixture).await
}

async fn counters_begin_above_the_floor(fixture: Fixture) -> TestResult {
    let floor = fixture.one().node_micros().0 + 5_000_000;
    for wanted in [floor, 1] {
        let marker = marked(mark(&fixture, Mark::Raise { floor: wanted }).await?)?;
        ensure!(marker.floor.is_some_and(|at| at >= floor), "a floor that is raised, never lowered";
            "{:?} after a raise to {floor} and {wanted}", marker.floor);

        fixture.agree().await?;
        for client in [fixture.one(), fixture.other()] {
            let claim = fixture.claim()?;
            let reply = client.acquire_fenced(&claim, fixture.long(), fence(0, 1)).await?;
            let counter = reply.granted("a free name")?.counter()?;
            let is_above = counter > floor && FencingToken::new(counter).is_some();
            ensure!(is_above, "a counter above the floor"; "{counter}, and the floor is {floor}");
            client.release(&claim).await?;
        }
    }

    fixture.stage.init(fixture.one()).await?;
    let marker = marked(fixture.one().node.memory_status())?;
    ensure!(marker.floor.is_some_and(|at| at >= floor), "a floor that initialising does not lower";
        "{:?} instead of {floor}", marker.floor);

    fixture.agree().await
}

async fn a_node_that_forgot_grants_nothing(fixture: Fixture) -> TestResult {
    let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    if let Some(forget) = &fixture.stage.subject.forget {
        forget();
    }

    let expected = "nothing from a node whose memory is new";
    for client in [fixture.one(), fixture.other(), fixture.one()] {
        let granted = is_granted(&fixture, client, &fixture.rival(&claim)?).await?;
        ensure!(!granted, expected; "a grant");
    }

    for client in [fixture.one(), fixture.other()] {
        wait_until_unmarked(client).await?;
    }

    for client in [fixture.one(), fixture.other()] {
        let granted = is_granted(&fixture, client, &fixture.rival(&claim)?).await?;
        ensure!(!granted, expected; "a grant");
    }

    admitted(&fixture).await
}

async fn wait_until_unmarked(client: &Client) -> TestResult {
    let check = async || {
        client.probe().await?;
        ensure!(matches!(client.node.memory_status(), MemoryStatus::Unmarked(_)), "no marker"; "a marker");
        Ok(())
    };
    client.until_ok("a client that sees that the marker has gone", check).await
}

async fn locks_outlive_a_restart(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let request = fixture.fenced(&claim, fixture.long());
    let fence = request.fence;
    let before = fixture.one().send_acquire(request).await?.granted("a free name")?.value;

    if let Some(restart) = &fixture.stage.subject.restart {
        restart();
    }
    fixture.be_ready().await?;

    for client in [fixture.one(), fixture.other()].repeat(4) {
        let inspection = until_reply(&fixture, async || client.inspect(&claim.name).await).await?;
        ensure!(inspection.value.held, "a lock that is held after a restart"; "{inspection:?}");
        fixture.sleep(MOMENT / 8).await;
    }

    let rival = fixture.rival(&claim)?;
    let acquire = async || {
        let mut request = fixture.other().acquisition(&rival, fixture.long());
        request.fence = fence;
        fixture.other().send_acquire(request).await
    };
    until_reply(&fixture, &acquire)
        .await?
        .refused(RefusalReason::Held, "a name that was held before a restart")?;

    until_reply(&fixture, async || fixture.one().release(&claim).await).await?;
    let after = until_reply(&fixture, &acquire).await?.granted("a released name")?.value;
    let rises = before.counter.is_none() || after.counter > before.counter;
    ensure!(rises, "a counter that continues after a restart"; "{after:?} after {before:?}");

    until_reply(&fixture, async || fixture.other().release(&rival).await).await.map(drop)
}

/// Repeats an idempotent request until it gets a reply. A store may reply to probes while it still
/// recovers.
async fn until_reply<T>(fixture: &Fixture, request: impl AsyncFn() -> TestResult<T>) -> TestResult<T> {
    let deadline = fixture.now().saturating_add(MINUTE);
    loop {
        match request().await {
            Err(_) if fixture.now() < deadline => fixture.sleep(MOMENT).await,
            reply => return reply,
        }
    }
}
