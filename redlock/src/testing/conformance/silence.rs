//! Checks of a node while its store is paused, and after it resumes.

use std::time::Duration;

use futures::FutureExt;

use super::check::{TestResult, Violation, checks, ensure};
use super::client::{Claim, Client, EVENT_TIMEOUT};
use super::fixture::Fixture;
use super::releasing::is_gone_when_settled;
use super::subject::Hook;
use crate::id::Instant;
use crate::node::{
    AcquireRequest, Effect, ExtendRequest, LateRequests, NodeError, NodeErrorKind, NodeFuture, RefusalReason,
    ReleaseRequest, Reply,
};

checks! {
    a_silent_store_gives_no_vote [Pausing]:
        "While the store does not answer there is no vote: an error, or nothing. An error that says there \
         was no effect is right.";
    what_has_queued_up_takes_nothing_late [Pausing]:
        "A store that was stopped runs what has queued up when it goes on: a request after its deadline is \
         refused, or what it grants ends as if it had run in time.";
    a_silent_store_is_released_behind [Pausing]:
        "A release after a request that was given up while the store was silent leaves nothing of it, once \
         it is settled.";
    what_waits_is_bounded [Pausing]:
        "A store that does not answer costs a bounded amount of memory; what does not fit is refused as \
         overloaded, without effect.";
}

/// The deadline of requests that get no reply.
const UNANSWERED_TIMEOUT: Duration = Duration::from_millis(150);
/// More requests than any node should keep.
const FLOOD_SIZE: usize = 100_000;

/// Drop guard: resumes the paused store.
struct Stopped(Option<Hook>);

impl Stopped {
    fn new(fixture: &Fixture) -> Self {
        let Some((pause, resume)) = fixture.stage.subject.pause.clone() else { return Self(None) };
        pause();
        Self(Some(resume))
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        if let Some(resume) = self.0.take() {
            resume();
        }
    }
}

type PendingReply = NodeFuture<Reply>;
type EarlyReply = Option<Result<Reply, NodeError>>;

/// Sends requests while the store is paused, and resumes it after `deadline`.
async fn send_unanswered<const N: usize>(
    fixture: &Fixture,
    deadline: Instant,
    mut pending: [PendingReply; N],
) -> [(PendingReply, EarlyReply); N] {
    let stopped = Stopped::new(fixture);
    let first = pending.each_mut().map(|pending| pending.now_or_never());
    fixture.sleep(deadline.saturating_since(fixture.now()) + Duration::from_millis(20)).await;

    let mut first = first.into_iter();
    let pending = pending.map(|mut pending| {
        let early = first.next().flatten();
        let reply = if early.is_some() { early } else { (&mut pending).now_or_never() };
        (pending, reply)
    });

    drop(stopped);
    pending
}

fn acquire(client: &Client, request: AcquireRequest) -> PendingReply {
    client.node().acquire(request)
}

async fn a_silent_store_gives_no_vote(fixture: Fixture) -> TestResult {
    let (held, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let free = fixture.claim()?;
    let rival = fixture.rival(&held)?;
    let deadline = fixture.now().saturating_add(UNANSWERED_TIMEOUT);

    let taking = AcquireRequest { deadline, ..fixture.one().acquisition(&free, fixture.long()) };
    let contending = AcquireRequest { deadline, ..fixture.other().acquisition(&rival, fixture.long()) };
    let mut extension = fixture.one().extension(&held, fixture.long());
    extension.deadline = deadline;
    let extending = fixture.one().node().extend(extension);
    let pending = [acquire(fixture.one(), taking), acquire(fixture.other(), contending), extending];
    let pending = send_unanswered(&fixture, deadline, pending).await;

    let (_, taking_reply) = &pending[0];
    let has_no_effect = matches!(taking_reply, Some(Err(error)) if error.effect == Effect::None);
    for (_, reply) in &pending {
        match reply {
            None | Some(Err(_)) => {}
            // A client may refuse an expired request without asking the store.
            Some(Ok(Reply::Refused(refusal))) if refusal.reason == RefusalReason::Stale => {}
            Some(Ok(vote)) => {
                return Err(Violation::new("no vote of a store that is silent", format!("{vote:?}")));
            }
        }
    }

    drop(pending);
    fixture.be_ready().await?;
    if has_no_effect {
        fixture.stays_free(&free, "after an error without effect").await?;
    }
    fixture.one().release(&held).await.map(drop)
}

async fn what_has_queued_up_takes_nothing_late(fixture: Fixture) -> TestResult {
    let claims = [fixture.claim()?, fixture.claim()?, fixture.claim()?];
    let (held, _) = fixture.held_by(fixture.one(), fixture.short()).await?;

    let ttl = match fixture.stage.abilities.late_requests {
        LateRequests::Refused => fixture.long(),
        LateRequests::EndsInTime => fixture.short(),
    };
    let sent = fixture.now();
    let deadline = sent.saturating_add(UNANSWERED_TIMEOUT);

    let client = fixture.one();
    let restoring = ExtendRequest { deadline, restore: true, ..client.extension(&claims[2], ttl) };
    let extension = ExtendRequest { deadline, ..client.extension(&held, ttl) };
    let pending = [
        acquire(client, AcquireRequest { deadline, ..client.acquisition(&claims[0], ttl) }),
        acquire(client, AcquireRequest { deadline, ..client.acquisition(&claims[1], ttl) }),
        client.node().extend(restoring),
        client.node().extend(extension),
    ];

    let pending = send_unanswered(&fixture, deadline, pending).await;
    fixture.be_ready().await?;

    match fixture.stage.abilities.late_requests {
        LateRequests::Refused => {
            // A request on a closed connection may still run after the first reply on the next one.
            for claim in &claims {
                fixture.stays_free(claim, "when a stopped store has resumed").await?;
            }
            fixture.becomes_free(&held, "an extension that came too late prolongs nothing").await?;
        }
        LateRequests::EndsInTime => {
            // Allow for two roundings, and for a stall before the store notices.
            let end = sent.saturating_add(ttl.get() + 3 * fixture.stage.abilities.ttl_granularity);
            let end = end.saturating_add(EVENT_TIMEOUT);
            for claim in claims.iter().chain([&held]) {
                ends_until(&fixture, claim, end).await?;
            }
        }
    }

    drop(pending);
    Ok(())
}

/// Checks that the name is free for an inspection that is sent at `end` or earlier, and stays free.
async fn ends_until(fixture: &Fixture, claim: &Claim, end: Instant) -> TestResult {
    loop {
        let inspection = fixture.other().inspect(&claim.name).await?;
        if !inspection.value.held {
            return fixture.stays_free(claim, "when what ran late has ended").await;
        }

        let expected = "what ran late ends as if it had run in time";
        ensure!(inspection.sent < end, expected; "an inspection shows {:?}", inspection.value);
        fixture.sleep(Duration::from_millis(20)).await;
    }
}

async fn a_silent_store_is_released_behind(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let deadline = fixture.now().saturating_add(2 * UNANSWERED_TIMEOUT);
    let request = AcquireRequest { deadline, ..fixture.one().acquisition(&claim, fixture.long()) };
    let stopped = Stopped::new(&fixture);

    // Both are sent, and given up.
    let _ = acquire(fixture.one(), request).now_or_never();
    let release = ReleaseRequest::new(claim.name.clone(), claim.owner, Some(deadline));
    let _ = fixture.one().node().release(release).now_or_never();
    fixture.sleep(UNANSWERED_TIMEOUT / 3).await;

    drop(stopped);
    fixture.be_ready().await?;
    is_gone_when_settled(&fixture, &claim, deadline).await
}

async fn what_waits_is_bounded(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let stopped = Stopped::new(&fixture);
    let flooded = flood(fixture.one(), &claim);
    drop(stopped);
    fixture.be_ready().await?;

    let expected = "requests to a silent store wait, up to a limit; then they are refused as overloaded";
    flooded.map_err(|found| Violation::new(expected, found))
}

/// Sends requests until one is refused without effect, and drops them all. `Err` says what happened
/// instead.
fn flood(client: &Client, claim: &Claim) -> Result<(), String> {
    let mut waiting = Vec::new();
    for _ in 0..FLOOD_SIZE {
        let request = ReleaseRequest::new(claim.name.clone(), claim.owner, None);
        let mut release = client.node().release(request);

        match (&mut release).now_or_never() {
            None => waiting.push(release),
            Some(Ok(released)) => return Err(format!("{released:?}")),
            // Without a connection nothing waits.
            Some(Err(error)) if error.effect == Effect::None && is_refusal(error.kind) => return Ok(()),
            Some(Err(error)) => return Err(format!("{error} ({:?}, {:?})", error.kind, error.effect)),
        }
    }

    Err(format!("{} requests wait", waiting.len()))
}

fn is_refusal(kind: NodeErrorKind) -> bool {
    matches!(kind, NodeErrorKind::Overloaded | NodeErrorKind::Unreachable)
}
