//! The times and targets of faults, and their repair at the end.

mod playing;
mod schedules;

use std::time::Duration;

use redlock_chaos::fault::{FaultKind, Plan, Scope, Store};

fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        kinds: FaultKind::ALL.to_vec(),
        nodes: 5,
        store: Store::REDIS,
        clients: 4,
        length: Duration::from_secs(60),
        ttl: Duration::from_secs(2),
        max_ttl: Duration::from_secs(3),
        scope: Scope::Mixed,
        interval: Duration::from_secs(1),
    }
}
