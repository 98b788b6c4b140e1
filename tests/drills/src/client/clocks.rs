//! Reports warnings about clocks. All servers share the clock of this machine, so each one is
//! false.

use std::time::Duration;

use redlock::Locks;
use redlock::preflight::Severity;
use tokio::time::sleep;

use crate::load::Load;

const INTERVAL: Duration = Duration::from_secs(2);

/// Repeats the library's periodic check more often, and reports each result. A round is too short
/// for the several checks that precede a warning in the log.
pub(crate) async fn keep_checking(locks: Locks, load: Load) {
    let compared = locks.nodes().iter().filter(|node| node.abilities().settable_clock);
    if compared.count() < 2 {
        return;
    }

    loop {
        for finding in locks.preflight().await.findings() {
            match (finding.code(), finding.severity()) {
                ("clock-offset", Severity::Warning | Severity::Error) => {
                    load.report(&format!("clock-warning {finding}"))
                }
                ("clock-agrees", _) => load.report(&format!("clock-passed {finding}")),
                _ => {}
            }
        }
        sleep(INTERVAL).await;
    }
}
