//! The periodic checks of a client that takes locks.
//!
//! The engine does not repeat preflight on an ensemble, because that takes many requests. Checking
//! certificates takes no etcd requests, so the node does that itself and logs any warnings.

use std::sync::Arc;

use super::state::EtcdState;
use crate::backend::connection::task::Task;
#[cfg(feature = "_tls")]
use crate::backend::connection::task::sleep;
#[cfg(feature = "_tls")]
use crate::telemetry::NodeWarnings;

/// Starts the task that runs all checks.
pub(super) fn start(
    state: &Arc<EtcdState>,
    #[cfg_attr(not(feature = "_tls"), expect(unused_variables, reason = "no TLS"))] address: &str,
) -> Task {
    let loss_check = Arc::clone(state).check_for_loss();

    #[cfg(feature = "_tls")]
    if state.ensemble.transport.dialer.tls.is_some() {
        // Run both checks concurrently, so that a slow TLS handshake cannot delay the check for
        // lost data.
        let certificate_check = check_certificates(Arc::clone(state), NodeWarnings::new(address));
        return Task::start(&*state.env, async {
            futures::future::join(loss_check, certificate_check).await;
        });
    }

    Task::start(&*state.env, loss_check)
}

#[cfg(feature = "_tls")]
async fn check_certificates(state: Arc<EtcdState>, mut warnings: NodeWarnings) {
    const INTERVAL: std::time::Duration = std::time::Duration::from_secs(15);

    loop {
        sleep(&*state.env, INTERVAL).await;
        let forecasts = state.ensemble.transport.dialer.recheck_certificates().await;
        warnings.update(&forecasts, state.env.now());
    }
}
