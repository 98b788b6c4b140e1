//! When requests are sent, in which order they run, and what becomes of those that nobody waits
//! for.

use futures::future::join_all;
use futures::{FutureExt, try_join};

use super::check::{TestResult, Violation, checks, ensure};
use super::fixture::{Fixture, MOMENT};
use crate::node::{ExtendRequest, NodeFuture, ReleaseRequest};

checks! {
    nothing_is_sent_before_the_first_poll: "Nothing is sent before the first poll of a future.";
    the_first_poll_sends: "The first poll sends the request, which needs no further poll to take effect.";
    requests_run_in_the_order_of_their_first_polls:
        "A later release does not overtake an earlier acquire or extension on one connection, whether \
         anybody waits for that or not.";
    a_request_takes_effect_once: "A request takes effect at most once; nothing is retried.";
    any_executor_will_do: "Futures complete under any executor, and need not be polled by a tokio task.";
}

/// Sends a request by its first poll. Returns the reply if it is ready at once.
fn send<T>(future: &mut NodeFuture<T>) -> TestResult<Option<T>> {
    match future.now_or_never() {
        None => Ok(None),
        Some(Ok(reply)) => Ok(Some(reply)),
        Some(Err(error)) => Err(Violation::new("a request that can be sent", error.to_string())),
    }
}

async fn nothing_is_sent_before_the_first_poll(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let acquire = fixture.one().node().acquire(fixture.one().acquisition(&claim, fixture.long()));

    let lost = fixture.claim()?;
    let extension = ExtendRequest { restore: true, ..fixture.one().extension(&lost, fixture.long()) };
    let extension = fixture.one().node().extend(extension);

    let (held, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
    let release = fixture.one().node().release(ReleaseRequest::new(held.name.clone(), held.owner, None));

    try_join!(
        fixture.stays_free(&claim, "while an acquire has not been polled"),
        fixture.stays_free(&lost, "while a restoring extension has not been polled"),
        fixture.stays_held(&held, "while a release has not been polled"),
    )?;

    drop((acquire, extension, release));
    try_join!(
        fixture.stays_free(&claim, "after an acquire that was dropped unpolled"),
        fixture.stays_free(&lost, "after a restoring extension that was dropped unpolled"),
        fixture.stays_held(&held, "after a release that was dropped unpolled"),
    )?;

    fixture.one().release(&held).await.map(drop)
}

async fn the_first_poll_sends(fixture: Fixture) -> TestResult {
    let claim = fixture.claim()?;
    let mut acquire = fixture.one().node().acquire(fixture.one().acquisition(&claim, fixture.long()));
    send(&mut acquire)?;

    let expected = "a request that takes effect though it is polled only once";
    fixture
        .eventually(expected, async || {
            let inspection = fixture.other().inspect(&claim.name).await?.value;
            Ok(if inspection.held { Ok(()) } else { Err(format!("an inspection shows {inspection:?}")) })
        })
        .await?;

    drop(acquire);
    fixture.one().release(&claim).await.map(drop)
}

async fn requests_run_in_the_order_of_their_first_polls(fixture: Fixture) -> TestResult {
    for round in 0..16 {
        let claim = fixture.claim()?;
        let client = fixture.one();
        let mut earlier = if round % 2 == 0 {
            client.node().acquire(client.acquisition(&claim, fixture.long()))
        } else {
            let request = client.extension(&claim, fixture.long());
            client.node().extend(ExtendRequest { restore: true, ..request })
        };

        let early = send(&mut earlier)?;
        let mut release = client.node().release(ReleaseRequest::new(claim.name.clone(), claim.owner, None));

        let released = send(&mut release)?;

        // Half of the earlier requests are never polled again.
        let is_awaited = round % 4 < 2;
        let has_reply = early.is_some();
        let earlier = if is_awaited { Some(earlier) } else { None };
        let released = match released {
            Some(released) => released,
            None => fixture.one().reply("a release after an acquire", release).await?.value,
        };
        if let Some(earlier) = earlier
            && !has_reply
        {
            let reply = fixture.one().reply("an acquire before a release", earlier).await?;
            reply.granted("a free name")?;
        }

        if is_awaited {
            let expected = "a release after an acquire finds what that has taken";
            ensure!(released.was_held, expected; "{released:?}");
        }

        if round >= 12 {
            fixture.stays_free(&claim, "after a release that was sent after an acquire").await?;
        } else {
            let inspection = fixture.one().inspect(&claim.name).await?.value;
            ensure!(!inspection.held, "a release after an acquire leaves nothing"; "{inspection:?}");
        }
    }
    Ok(())
}

async fn a_request_takes_effect_once(fixture: Fixture) -> TestResult {
    let acquired = async {
        let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
        fixture.one().release(&claim).await?;
        fixture.stays_free(&claim, "after an acquire and its release").await
    };

    let restored = async {
        let claim = fixture.claim()?;
        fixture.one().restore(&claim, fixture.long()).await?.granted("a restoring extension")?;
        fixture.one().release(&claim).await?;
        fixture.stays_free(&claim, "after a restoring extension and its release").await
    };

    let released = async {
        let (claim, _) = fixture.held_by(fixture.one(), fixture.long()).await?;
        fixture.one().release(&claim).await?;
        fixture.one().acquire(&claim, fixture.long()).await?.granted("a released name")?;
        fixture.stays_held(&claim, "acquired again after a release").await?;
        fixture.one().release(&claim).await.map(drop)
    };

    let all: [futures::future::LocalBoxFuture<'_, TestResult>; 3] =
        [Box::pin(acquired), Box::pin(restored), Box::pin(released)];
    join_all(all).await.into_iter().collect()
}

async fn any_executor_will_do(fixture: Fixture) -> TestResult {
    let client = fixture.one();
    client.probe().await?;
    client.reply("an examination", client.node().examine()).await?;

    let claim = fixture.claim()?;
    let granted = client.send_acquire(fixture.fenced(&claim, fixture.long())).await?;
    granted.granted("a free name")?;
    client.extend(&claim, fixture.long()).await?.granted("an owner's extension")?;
    if fixture.stage.abilities.fencing {
        client.raise(&claim, fixture.long(), 1).await?.granted("an owner's raise")?;
    }
    client.inspect(&claim.name).await?;

    if fixture.stage.abilities.notification {
        let watch = client.reply("a watch", client.node().watch(claim.name.clone())).await?.value;
        client.release(&claim).await?;
        client.reply("a watch that was set", watch).await?;
    }

    client.release(&claim).await?;
    fixture.sleep(MOMENT / 10).await;
    Ok(())
}
