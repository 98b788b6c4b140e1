use std::io;
use std::sync::atomic::AtomicBool;

use redlock_testkit::network::Network;
use redlock_testkit::support::LIMIT;

use super::*;
use crate::fault::{ClientControl, Progress, Scope, Store};
use crate::fleet::{Fleet as _, ProcessFleet};

/// Long enough that any wait for a part of it fails the test.
const TTL: Duration = Duration::from_secs(3_600);

/// Clients that never reach a step.
struct IdleClients;

impl ClientControl for IdleClients {
    fn pause(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn resume(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn kill_and_replace(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn wait_for_a_renewal_ends_when_its_stall_no_longer_fits() {
    let fleet = ProcessFleet::start(1).unwrap();
    let network = Network::start(&fleet.addresses(), 1).unwrap();
    let injector = Injector { fleet: &fleet, network: &network, clients: &IdleClients };
    let plan = Plan {
        seed: 1,
        kinds: vec![FaultKind::Stall],
        nodes: 1,
        store: Store::REDIS,
        clients: 1,
        length: TTL,
        ttl: TTL,
        max_ttl: TTL,
        scope: Scope::Minority,
        interval: TTL,
    };
    let planned = Injection {
        id: 0,
        after: Duration::ZERO,
        lasts: Some(TTL),
        kind: FaultKind::Stall,
        target: Target::Client(0),
        figures: Figures::None,
    };

    let stop = AtomicBool::new(false);
    let on_tick = |progress: Progress| assert!(progress.elapsed < LIMIT, "the wait displaces other faults");
    let stall_length = TTL * 5 / 4;

    for remaining in [TTL, stall_length + Duration::from_millis(50)] {
        let mut executor = Executor::new(&injector, &plan, &drop, &stop, &on_tick);
        executor.time_limit = remaining;

        Steps::new(&injector, &plan).stall_at_renewal(&planned, &mut executor);
        assert!(executor.remaining() <= stall_length, "the wait has ended while the stall still fits");
    }
}
