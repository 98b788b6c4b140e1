//! Limits the time for which a start waits for two host names to lead to different servers.

use std::future::pending;
use std::time::Duration;

use redlock::{BuildError, Locks, LocksBuilder};
use tokio::time::sleep;

/// A start that waits for its nodes usually ends within two seconds. It should not get a second set
/// of connections.
const USUAL_START: Duration = Duration::from_secs(3);

/// Starts a client for a caller that waits this long for its nodes. `None`: it does not wait for
/// them.
pub(crate) async fn within(builder: &LocksBuilder, limit: Option<Duration>) -> Result<Locks, BuildError> {
    let start = builder.clone().build();
    let Some(limit) = limit else { return start.await };

    tokio::select! {
        biased;
        built = start => built,
        error = same_server_after(builder, limit) => Err(error),
    }
}

/// Completes if two nodes are one server after this time.
pub(crate) async fn same_server_after(builder: &LocksBuilder, limit: Duration) -> BuildError {
    sleep(limit.max(USUAL_START)).await;

    let refusal = Box::pin(builder.inspector()).await.err();
    match refusal {
        Some(error @ BuildError::SameServer { .. }) => error,
        _ => pending().await,
    }
}
