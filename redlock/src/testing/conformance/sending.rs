//! When requests are sent, in which order they run, and what becomes of those that nobody waits for.

use futures::future::join_all;
use futures::{FutureExt, try_join};

use super::bench::{Bench, MOMENT};
use super::check::{Stop, TestResult, checks, demand};
use crate::node::{ExtendRequest, NodeError, NodeFuture, ReleaseRequest};

checks! {
    nothing_is_sent_before_the_first_poll: "Nothing is sent before the first poll of a future.";
    the_first_poll_sends: "The first poll sends the request, which needs no further poll to take effect.";
    requests_run_in_the_order_of_their_first_polls:
        "A later release does not overtake an earlier acquire or extension on one connection, whether anybody waits for that or not.";
    a_request_takes_effect_once: "A request takes effect at most once; nothing is retried.";
    any_executor_will_do: "Futures complete under any executor, and need not be polled by a tokio task.";
}

/// The first poll.
fn send<T>(future: &mut NodeFuture<T>) -> TestResult<Option<T>> {
    let unsent = |error: NodeError| Stop::new("a request that can be sent", error.to_string());
    future.now_or_never().transpose().map_err(unsent)
}

async fn nothing_is_sent_before_the_first_poll(bench: Bench) -> TestResult {
    let node = || bench.one().node.clone();
    let claim = bench.claim()?;
    let acquire = node().acquire(bench.one().acquisition(&claim, bench.long()));
    let lost = bench.claim()?;
    let extension = ExtendRequest { restore: true, ..bench.one().extension(&lost, bench.long()) };
    let extension = node().extend(extension);
    let (held, _) = bench.held_by(bench.one(), bench.long()).await?;
    let release = node().release(ReleaseRequest::new(held.name.clone(), held.owner, None));
    try_join!(
        bench.stays_free(&claim, "while an acquire has not been polled"),
        bench.stays_free(&lost, "while a restoring extension has not been polled"),
        bench.stays_held(&held, "while a release has not been polled"),
    )?;
    drop((acquire, extension, release));
    try_join!(
        bench.stays_free(&claim, "behind an acquire that was dropped unpolled"),
        bench.stays_free(&lost, "behind a restoring extension that was dropped unpolled"),
        bench.stays_held(&held, "behind a release that was dropped unpolled"),
    )?;
    bench.one().release(&held).await.map(drop)
}

async fn the_first_poll_sends(bench: Bench) -> TestResult {
    let claim = bench.claim()?;
    let mut acquire = bench.one().node.clone().acquire(bench.one().acquisition(&claim, bench.long()));
    send(&mut acquire)?;
    let expected = "a request that takes effect though it is polled only once";
    bench
        .eventually(expected, async || {
            let inspection = bench.other().inspect(&claim.name).await?.value;
            Ok(if inspection.held { Ok(()) } else { Err(format!("a look shows {inspection:?}")) })
        })
        .await?;
    drop(acquire);
    bench.one().release(&claim).await.map(drop)
}

async fn requests_run_in_the_order_of_their_first_polls(bench: Bench) -> TestResult {
    for round in 0..16 {
        let claim = bench.claim()?;
        let node = || bench.one().node.clone();
        let mut earlier = match round % 2 {
            0 => node().acquire(bench.one().acquisition(&claim, bench.long())),
            _ => {
                let request = bench.one().extension(&claim, bench.long());
                node().extend(ExtendRequest { restore: true, ..request })
            }
        };
        let early = send(&mut earlier)?;
        let mut release = node().release(ReleaseRequest::new(claim.name.clone(), claim.owner, None));
        let released = send(&mut release)?;
        // Every other one is abandoned.
        let (is_awaited, has_reply) = (round % 4 < 2, early.is_some());
        let earlier = if is_awaited { Some(earlier) } else { None };
        let released = match released {
            Some(released) => released,
            None => bench.one().reply("a release behind an acquire", release).await?.value,
        };
        if let Some(earlier) = earlier.filter(|_| !has_reply) {
            let reply = bench.one().reply("an acquire before a release", earlier).await?;
            reply.granted("a name that nobody has")?;
        }
        if is_awaited {
            let expected = "a release behind an acquire finds what that has taken";
            demand!(released.was_held, expected; "{released:?}");
        }
        if round >= 12 {
            bench.stays_free(&claim, "behind a release that was sent behind an acquire").await?;
        } else {
            let inspection = bench.one().inspect(&claim.name).await?.value;
            demand!(!inspection.held, "a release behind an acquire leaves nothing"; "{inspection:?}");
        }
    }
    Ok(())
}

async fn a_request_takes_effect_once(bench: Bench) -> TestResult {
    let acquired = async {
        let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
        bench.one().release(&claim).await?;
        bench.stays_free(&claim, "behind an acquire and its release").await
    };
    let restored = async {
        let claim = bench.claim()?;
        bench.one().restore(&claim, bench.long()).await?.granted("a restoring extension")?;
        bench.one().release(&claim).await?;
        bench.stays_free(&claim, "behind a restoring extension and its release").await
    };
    let released = async {
        let (claim, _) = bench.held_by(bench.one(), bench.long()).await?;
        bench.one().release(&claim).await?;
        bench.one().acquire(&claim, bench.long()).await?.granted("what was released")?;
        bench.stays_held(&claim, "acquired again behind a release").await?;
        bench.one().release(&claim).await.map(drop)
    };
    let all: [futures::future::LocalBoxFuture<'_, TestResult>; 3] =
        [Box::pin(acquired), Box::pin(restored), Box::pin(released)];
    join_all(all).await.into_iter().collect()
}

async fn any_executor_will_do(bench: Bench) -> TestResult {
    let (client, node) = (bench.one(), || bench.one().node.clone());
    client.probe().await?;
    client.reply("an examination", node().examine()).await?;
    let claim = bench.claim()?;
    let granted = client.send_acquire(bench.fenced(&claim, bench.long())).await?;
    granted.granted("a name that nobody has")?;
    client.extend(&claim, bench.long()).await?.granted("an owner's extension")?;
    if bench.stage.abilities.fencing {
        client.raise(&claim, bench.long(), 1).await?.granted("an owner's raise")?;
    }
    client.inspect(&claim.name).await?;
    if bench.stage.abilities.notification {
        let watch = client.reply("a watch", node().watch(claim.name.clone())).await?.value;
        client.release(&claim).await?;
        client.reply("a watch that was set", watch).await?;
    }
    client.release(&claim).await?;
    bench.sleep(MOMENT / 10).await;
    Ok(())
}
