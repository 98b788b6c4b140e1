//! Optional deadlines for futures.

use crate::env::Env;
use crate::id::Instant;

/// Completes at `at`, or never if that is `None`.
pub(crate) async fn reached(env: &dyn Env, at: Option<Instant>) {
    match at {
        Some(at) => env.sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Returns the output of `future`, or `None` if the deadline comes first. If both are ready,
/// returns the output.
pub(crate) async fn before<T>(
    env: &dyn Env,
    deadline: Option<Instant>,
    future: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        value = future => Some(value),
        () = reached(env, deadline) => None,
    }
}
