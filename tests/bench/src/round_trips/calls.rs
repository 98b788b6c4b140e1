//! The calls of the library, on a client that is connected.

use std::future::pending;
use std::time::Duration;

use futures::{FutureExt as _, TryFutureExt as _};
use redlock::{FencingToken, Lock, Locks, RevokeError, Step};
use tokio::sync::Notify;

use super::{Bench, PERIOD};
use crate::Result;

const PERMITS: u32 = 8;

pub(super) async fn count(bench: &Bench<'_>) -> Result<()> {
    bench.row("`build`", async |_| bench.count(bench.builder().build()).await).await?;

    let locks = bench.builder().build().await?;
    let other = bench.builder().build().await?;
    count_acquires(bench, &locks, &other).await?;
    count_last_permit(bench, &locks, &other).await?;
    count_guards(bench, &locks).await?;
    count_long_locks(bench, &locks).await?;
    count_revocations(bench, &locks).await?;
    count_elections(bench, &locks).await?;
    count_periods(bench, &locks).await?;
    count_queries(bench, &locks).await
}

async fn count_acquires(bench: &Bench<'_>, locks: &Locks, other: &Locks) -> Result<()> {
    let writer = async |name: &str| bench.count(locks.lock(name).acquire()).await;
    bench.row("`acquire`, a free lock", writer).await?;

    let reader = async |name: &str| bench.count(locks.lock(name).shared().acquire()).await;
    bench.row("`acquire`, a reader", reader).await?;

    let permit = async |name: &str| bench.count(locks.semaphore(name, PERMITS).acquire()).await;
    bench.row("`acquire`, a free permit", permit).await?;

    let refused = async |name: &str| {
        let _guard = other.lock(name).acquire().await?;
        bench.count(locks.lock(name).try_acquire()).await
    };
    bench.row("`try_acquire`, a held lock", refused).await?;

    let several = |name: &str, count| Vec::from_iter((0..count).map(|n| locks.lock(format!("{name}-{n}"))));
    let each = async |name: &str| bench.count(Lock::acquire_each(several(name, 100))).await;
    bench.row("`acquire_each`, 100 locks", each).await
}

/// All runs use one semaphore, as a program does.
async fn count_last_permit(bench: &Bench<'_>, locks: &Locks, other: &Locks) -> Result<()> {
    let label = format!("`acquire`, the last free permit of {PERMITS}");
    if !bench.wants(&label) {
        return Ok(());
    }

    let mut permits = Vec::new();
    for _ in 1..PERMITS {
        permits.push(other.semaphore("crowded", PERMITS).acquire().await?);
    }
    bench.row(&label, async |_| bench.count(locks.semaphore("crowded", PERMITS).acquire()).await).await
}

async fn count_guards(bench: &Bench<'_>, locks: &Locks) -> Result<()> {
    let extend = async |name: &str| bench.count(locks.lock(name).acquire().await?.extend()).await;
    bench.row("`extend`", extend).await?;

    let release = async |name: &str| bench.count(locks.lock(name).acquire().await?.release()).await;
    bench.row("`release`", release).await
}

async fn count_long_locks(bench: &Bench<'_>, locks: &Locks) -> Result<()> {
    for seconds in [2, 60] {
        let step = async |name: &str| {
            let guard = locks.lock(name).acquire().await?;
            bench.count(guard.long_step(Duration::from_secs(seconds)).map_ok(Step::done)).await
        };
        bench.row(&format!("`long_step`, {seconds} s"), step).await?;
    }

    let release = async |name: &str| {
        let guard = locks.lock(name).acquire().await?;
        guard.long_step(PERIOD).await?.done();
        bench.count(guard.release()).await
    };
    bench.row("`release`, after a long step", release).await?;

    let beside_stray = async |name: &str| {
        let guard = locks.lock(name).acquire().await?;
        guard.long_step(PERIOD).await?.done();
        guard.let_expire();

        // All nodes but the first have seen a release.
        for server in bench.servers.iter().skip(1) {
            server.command(&["DEL", &format!("redlock:{name}")])?;
        }
        bench.count(locks.lock(name).acquire()).await
    };
    bench.row("`acquire`, beside a stray key", beside_stray).await
}

/// A revocation that has a holder to stop polls for a whole `maxExpiration`, so it is left out.
async fn count_revocations(bench: &Bench<'_>, locks: &Locks) -> Result<()> {
    bench
        .row("`force_revoke`, a free lock", async |name| bench.count(locks.force_revoke(name)).await)
        .await?;

    let old_token = FencingToken::new(1).ok_or("1 is no token")?;
    let refusal = || async {
        match locks.force_revoke_token("held-0", old_token).await {
            Err(RevokeError::OtherHolder { .. }) => Ok(()),
            result => Err(format!("{result:?}")),
        }
    };
    bench.row("`force_revoke_token`, another holder", async |_| bench.count(refusal()).await).await
}

async fn count_elections(bench: &Bench<'_>, locks: &Locks) -> Result<()> {
    bench.row("`campaign`", async |name| bench.count(locks.election(name).campaign()).await).await?;

    let lead = |name: &str| locks.election(name).campaign();
    bench.row("`proclaim`", async |name| bench.count(lead(name).await?.proclaim("value")).await).await?;
    bench.row("`resign`", async |name| bench.count(lead(name).await?.resign()).await).await?;

    let leader = async |name: &str| {
        let _leadership = lead(name).await?;
        bench.count(locks.election(name).leader()).await
    };
    bench.row("`leader`", leader).await
}

async fn count_periods(bench: &Bench<'_>, locks: &Locks) -> Result<()> {
    let start = async |name: &str| bench.count(locks.lock(name).once_per(PERIOD).acquire()).await;
    bench.row("`acquire`, with `once_per`", start).await?;

    let job = async |name: &str| {
        let started = Notify::new();
        let job = locks.lock(name).once_per(PERIOD).keep_running(|_| {
            started.notify_one();
            pending::<std::io::Result<()>>()
        });
        let until_started = async {
            tokio::select! {
                result = job => result,
                () = started.notified() => Ok(()),
            }
        };
        bench.count(until_started).await
    };
    bench.row("`keep_running`, until its job starts", job).await?;

    bench.row("`reset_period`", async |name| bench.count(locks.lock(name).reset_period()).await).await?;
    bench.row("`period`", async |name| bench.count(locks.period(name)).await).await?;
    bench.row("`periods`", async |_| bench.count(locks.periods()).await).await
}

async fn count_queries(bench: &Bench<'_>, locks: &Locks) -> Result<()> {
    bench.row("`look`", async |_| bench.count(locks.look("held-0")).await).await?;
    bench.row("`list`", async |_| bench.count(locks.list()).await).await?;

    let preflight = async |_: &str| bench.count(locks.preflight().map(Ok::<_, !>)).await;
    bench.row("`preflight`, `readiness`", preflight).await
}
