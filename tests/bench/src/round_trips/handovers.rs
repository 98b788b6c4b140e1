//! From the call that releases to the moment when a waiter in another client holds.

use futures::future::try_join;

use super::Bench;
use crate::Result;

const LABEL: &str = "from a release to the next holder";

pub(super) async fn count(bench: &Bench<'_>) -> Result<()> {
    let first = bench.builder().build().await?;
    let next = bench.builder().build().await?;

    let lock = async |name: &str| {
        let guard = first.lock(name).acquire().await?;
        hand_over(bench, guard.release(), next.lock(name).acquire()).await
    };
    bench.row(&format!("{LABEL}: a lock"), lock).await?;

    let permit = async |name: &str| {
        let _kept = first.semaphore(name, 2).acquire().await?;
        let permit = first.semaphore(name, 2).acquire().await?;
        Box::pin(hand_over(bench, permit.release(), next.semaphore(name, 2).acquire())).await
    };
    bench.row(&format!("{LABEL}: a permit"), permit).await?;

    let to_reader = async |name: &str| {
        let writer = first.lock(name).acquire().await?;
        hand_over(bench, writer.release(), next.lock(name).shared().acquire()).await
    };
    bench.row(&format!("{LABEL}: writer to reader"), to_reader).await?;

    let to_writer = async |name: &str| {
        let reader = first.lock(name).shared().acquire().await?;
        hand_over(bench, reader.release(), next.lock(name).acquire()).await
    };
    bench.row(&format!("{LABEL}: reader to writer"), to_writer).await?;

    let leader = async |name: &str| {
        let mut leadership = first.election(name).campaign().await?;
        hand_over(bench, leadership.resign(), next.election(name).campaign()).await
    };
    bench.row(&format!("{LABEL}: a leader"), leader).await
}

/// Lets `wait` settle in the queue, and counts from the `release` until `wait` has ended.
async fn hand_over<T, E, F>(
    bench: &Bench<'_>,
    release: impl Future<Output = Result<(), E>>,
    wait: impl Future<Output = Result<T, F>>,
) -> Result<u32>
where
    E: std::error::Error + Send + Sync + 'static,
    F: std::error::Error + Send + Sync + 'static,
{
    let waiter = async {
        wait.await?;
        Result::<u32>::Ok(bench.round_trips.count())
    };
    let holder = async {
        bench.reset_when_quiet().await;
        Ok(release.await?)
    };

    let (count, ()) = try_join(waiter, holder).await?;
    Ok(count)
}
