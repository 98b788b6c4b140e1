//! Wraps the checks of an `Examination` that run only when an operator asks for them.

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::backend::connection::task::Task;
use crate::env::Env;
use crate::node::{Diagnosis, Finding, LockDurations};

type Check = BoxFuture<'static, Vec<Finding>>;

/// Wraps `check` so that it runs on the I/O thread. The caller may not have a runtime in which to
/// open connections.
pub(crate) fn on_io_thread<S: Send + Sync + 'static>(
    env: &Arc<dyn Env>,
    state: &Arc<S>,
    check: fn(Arc<S>, LockDurations) -> Check,
) -> Diagnosis {
    // Use weak references, so that a caller who keeps the examination does not keep the node and
    // its threads alive.
    let env = Arc::downgrade(env);
    let state = Arc::downgrade(state);

    Diagnosis::new(move |locks| match env.upgrade().zip(state.upgrade()) {
        Some((env, state)) => Box::pin(run(env, check(state, locks))),
        None => Box::pin(async { Vec::new() }),
    })
}

async fn run(env: Arc<dyn Env>, check: Check) -> Vec<Finding> {
    let (sender, findings) = oneshot::channel();
    let _task = Task::start(&*env, async move { drop(sender.send(check.await)) });
    findings.await.unwrap_or_default()
}
