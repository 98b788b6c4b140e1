//! Checks that a request reads and writes in one atomic step.
//!
//! Timing decides only whether a defect shows. Every order of atomic requests passes.

use std::time::Duration;

use futures::future::{try_join_all, try_join3};

use super::check::{TestResult, checks, ensure};
use super::client::{Claim, Client, to};
use super::fixture::Fixture;
use super::racer::{Race, Racer};
use crate::id::{Instant, Ttl};
use crate::node::{AcquireRequest, ExtendRequest, Reply};

checks! {
    of_many_at_once_one_gets_it: "Of several owners who ask at the same time, one is granted the name.";
    extension_is_atomic:
        "An extension checks the owner and writes in one step: it undoes no release, and never touches the \
         next owner.";
    release_is_atomic: "A release checks the owner and deletes in one step: it never removes the next owner.";
}

/// The number of races in one check.
const MAX_ROUNDS: u32 = 16;
/// The number of races on a slow store: one that measures a request, and one for each moment within
/// it.
const MIN_ROUNDS: u32 = 1 + MOMENTS;
/// No further race starts after this time. A slow store has wide gaps, so few races find them.
const MAX_DURATION: Duration = Duration::from_secs(2);
/// The number of moments in the first half of a request at which a release starts.
const MOMENTS: u32 = 4;
/// The number of owners that race for a free name.
const OWNERS: usize = 4;
/// The number of acquires with which the next owner races.
const MAX_POLLS: usize = 24;

fn rounds(fixture: &Fixture) -> impl Iterator<Item = u32> {
    let end = fixture.now().saturating_add(MAX_DURATION);
    (0..MAX_ROUNDS).take_while(move |&round| round < MIN_ROUNDS || fixture.now() < end)
}

async fn of_many_at_once_one_gets_it(fixture: Fixture) -> TestResult {
    for round in rounds(&fixture) {
        let first = fixture.claim()?;
        let claims: Vec<Claim> = (0..OWNERS).map(|_| fixture.rival(&first)).collect::<TestResult<_>>()?;

        let race = Race::new(&fixture, OWNERS);
        let clients = [fixture.one(), fixture.other()].into_iter().cycle();
        let racers = claims.into_iter().zip(clients).map(|(claim, client)| {
            race.enter(client, |racer| take_free_name(racer, fixture.clone(), claim, round))
        });

        let replies = try_join_all(racers).await?;
        let grants = replies.iter().filter(|reply| matches!(reply, Reply::Granted(_))).count();
        ensure!(grants == 1,
            format!("one of {OWNERS} concurrent acquires, or restoring extensions, gets the name");
            "{grants} got it");
    }
    Ok(())
}

/// Takes a name in one of three ways, because a store may have separate code for each.
async fn take_free_name(racer: Racer, fixture: Fixture, claim: Claim, round: u32) -> TestResult<Reply> {
    let reply = match round % 3 {
        0 => racer.client.send_acquire(fixture.fenced(&claim, fixture.long())).await?,
        1 => racer.client.acquire(&claim, fixture.long()).await?,
        _ => racer.client.restore(&claim, fixture.long()).await?,
    };
    Ok(reply.value)
}

async fn extension_is_atomic(fixture: Fixture) -> TestResult {
    race_with_changes_of_owner(&fixture, Operation::Extend).await
}

async fn release_is_atomic(fixture: Fixture) -> TestResult {
    race_with_changes_of_owner(&fixture, Operation::Release).await
}

/// The request of an owner that runs while the name passes to the next one.
#[derive(Clone, Copy)]
enum Operation {
    Extend,
    Release,
}

/// Aims a release and the next owner's acquire between the read and the write of `operation`.
async fn race_with_changes_of_owner(fixture: &Fixture, operation: Operation) -> TestResult {
    // A client may run one request at a time, so each racer needs its own.
    let third = fixture.stage.open_client().await?;
    // The TTLs differ enough that a stray extension shows.
    let next_ttl = fixture.ttl(fixture.long().get() / 3);
    let max_remaining = max_remaining(fixture, next_ttl).await?;
    let mut step = Duration::ZERO;

    for round in rounds(fixture) {
        let owner = fixture.claim()?;
        let next = fixture.rival(&owner)?;
        let acquire = fixture.fenced(&owner, next_ttl);
        let grant = fixture.one().send_acquire(acquire).await?.granted("a free name")?;
        let extension = ExtendRequest {
            fence: grant.value.counter.map(to),
            ..fixture.one().extension(&owner, fixture.long())
        };

        let started = fixture.now();
        let race = Race::new(fixture, 3);
        let (duration, (), is_granted) = try_join3(
            race.enter(fixture.one(), |racer| time_operation(racer, operation, extension)),
            race.enter(fixture.other(), |racer| release_after(racer, owner, step * (round % MOMENTS + 1))),
            race.enter(&third, |racer| poll_for_name(racer, fixture.fenced(&next, next_ttl), step)),
        )
        .await?;

        if !is_granted {
            third
                .acquire(&next, next_ttl)
                .await?
                .granted("a name that was released during a request of its owner")?;
        }
        check_next_owner(fixture, &third, &next, next_ttl, max_remaining, started).await?;

        step = duration / (2 * MOMENTS);
    }
    Ok(())
}

/// The longest time that the next owner may have left of `ttl`, unless the previous one has
/// extended its lock.
async fn max_remaining(fixture: &Fixture, ttl: Ttl) -> TestResult<Duration> {
    let client = fixture.one();
    let owner = fixture.claim()?;
    let next = fixture.rival(&owner)?;

    client.acquire(&owner, fixture.long()).await?.granted("a free name")?;
    client.release(&owner).await?;
    client.acquire(&next, ttl).await?.granted("a name that was released")?;
    let without_race = client.inspect(&next.name).await?.value.remaining.unwrap_or_default();
    client.release(&next).await?;

    // A store may round a TTL up, have a minimum, or keep the later expiry of the previous owner.
    let granted = ttl.get().max(without_race).max(Duration::from_secs(5));
    Ok(granted.saturating_add(fixture.stage.abilities.ttl_granularity).saturating_mul(2))
}

/// Returns the duration of the request. Any reply is right, because the release may come first.
async fn time_operation(
    racer: Racer,
    operation: Operation,
    extension: ExtendRequest,
) -> TestResult<Duration> {
    let client = racer.client;
    let started = client.env.now();
    match operation {
        Operation::Extend => {
            client.send_extend(extension).await?;
        }
        Operation::Release => {
            client.release(&Claim { name: extension.name, owner: extension.owner }).await?;
        }
    }
    Ok(client.env.now().saturating_since(started))
}

async fn release_after(racer: Racer, owner: Claim, delay: Duration) -> TestResult {
    racer.pause(delay).await;
    racer.client.release(&owner).await.map(drop)
}

/// Returns whether the name was granted.
async fn poll_for_name(racer: Racer, mut request: AcquireRequest, interval: Duration) -> TestResult<bool> {
    for _ in 0..MAX_POLLS {
        racer.pause(interval).await;

        request.deadline = racer.client.in_time();
        let reply = racer.client.send_acquire(request.clone()).await?;
        if matches!(reply.value, Reply::Granted(_)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks that `next` has exactly what it was granted after `started`, and releases it.
async fn check_next_owner(
    fixture: &Fixture,
    client: &Client,
    next: &Claim,
    ttl: Ttl,
    max_remaining: Duration,
    started: Instant,
) -> TestResult {
    let inspection = client.inspect(&next.name).await?.value;
    let released = client.release(next).await?;

    let may_have_expired = fixture.now() >= fixture.lasts_until(started, ttl);
    ensure!(released.was_held || may_have_expired,
        "the next owner keeps the name, whatever the previous one has sent";
        "it has lost the name, which is {}", if inspection.held { "held by another owner" } else { "free" });

    let remaining = inspection.remaining.unwrap_or_default();
    ensure!(remaining <= max_remaining, "the next owner keeps its own TTL";
        "{remaining:?} are left of {:?}", ttl.get());
    Ok(())
}
