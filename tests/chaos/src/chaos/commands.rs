//! Counts the Redis commands that pass the proxies. They are the only sign of work of a program
//! without reports.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use redlock_testkit::network::Network;

/// An idle connection sends these commands too.
const HOUSEKEEPING: [&str; 13] = [
    "AUTH", "CLIENT", "COMMAND", "CONFIG", "ECHO", "HELLO", "INFO", "PING", "QUIT", "ROLE", "SCRIPT",
    "SELECT", "SENTINEL",
];

#[derive(Default)]
pub(super) struct CommandCounter(OnceLock<Arc<AtomicUsize>>);

impl CommandCounter {
    /// Only the first call has an effect.
    pub(super) fn start(&self, network: &Network) {
        self.0.get_or_init(|| {
            let total = Arc::new(AtomicUsize::new(0));
            for proxy in network.proxies() {
                let total = Arc::clone(&total);
                proxy.spy(move |request| {
                    if request.first().is_some_and(|name| !HOUSEKEEPING.contains(&name.as_str())) {
                        total.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
            total
        });
    }

    /// Returns `None` before the start.
    pub(super) fn count(&self) -> Option<usize> {
        self.0.get().map(|total| total.load(Ordering::Relaxed))
    }
}
