//! Injects each network fault at each request of short scripts, and lets a rival check the result.
//!
//! A script first runs without faults, which counts the requests of each step. A *cell* is one more
//! run, with one fault at one request. Each cell has its own lock name, client and proxies.
//! `REDLOCK_TEST_CELL` selects the cells whose id starts with its value, and prints their logs.

mod cell;
mod script;
mod store;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, stream};
use redlock::{Held, Leadership, Lock, LockGuard, Locks, LocksBuilder, ReleaseError, Term};
use redlock_testkit::asking::millis;
use redlock_testkit::network::RequestFault::{self, *};
use redlock_testkit::network::{Direction, Network, Protocol, Proxy};
use redlock_testkit::servers::{Layout, Options, Servers};
use redlock_testkit::support::Certificates;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio::{net::TcpSocket, sync::Notify, sync::SetOnce, task::JoinSet};

use cell::Cell;
use store::Store;

/// The default TTL.
const TTL: Duration = Duration::from_secs(10);
/// A delay within the node timeout of the slower stores.
const SHORT: Duration = Duration::from_secs(1);
/// A delay beyond every default node timeout.
const LONG: Duration = Duration::from_millis(3_500);
/// This fault also stalls all other connections of the client, for longer than the TTL.
const OUTAGE: RequestFault = ReplyLate(Duration::from_secs(12));
const LOSSES: &[RequestFault] = &[RequestLost, ReplyLost, Garbage, Silence, Orphan(SHORT), Orphan(LONG)];
const DELAYS: &[RequestFault] = &[RequestLate(LONG), ReplyLate(SHORT), ReplyLate(LONG), OUTAGE];
/// A waiter polls, so its later requests only repeat the earlier ones.
const MAX_REQUESTS_PER_STEP: usize = 8;
const MAX_RUNNING_CELLS: usize = 120;

macro_rules! sweeps {
    ($($(#[$condition:meta])? $name:ident: $store:expr, $faults:expr;)*) => {$(
        $(#[$condition])?
        #[tokio::test]
        #[ignore = "second tier: needs real time"]
        async fn $name() {
            sweep(stringify!($name), Arc::new($store.await), &$faults.concat()).await;
        }
    )*};
}

sweeps! {
    on_one_redis: Store::start(Layout::OneRedis, 1), [LOSSES, DELAYS];
    on_three_redis: Store::start(Layout::ThreeRedis, 3), [LOSSES, DELAYS];
    on_memcached: Store::start(Layout::OneMemcached, 1), [LOSSES, DELAYS];
    on_zookeeper: Store::start(Layout::ZooKeeper, 1), [LOSSES, DELAYS];
    on_one_etcd: Store::start(Layout::Etcd, 1), [LOSSES, DELAYS, &[StreamLate(LONG), StreamLate(2 * LONG)]];
    // With these faults, a second member runs the request too.
    on_three_etcd: Store::start(Layout::Etcd, 3), [[ReplyLost, Orphan(SHORT), StreamLate(LONG)]];
    // TLS changes only how a broken connection is reported.
    on_etcd_with_tls: Store::start_etcd_with_tls(), [[ReplyLost, Garbage]];
}

async fn sweep(test: &str, store: Arc<Store>, faults: &[RequestFault]) {
    let filter = std::env::var("REDLOCK_TEST_CELL").unwrap_or_default();
    let may_match = |name: &str| name.starts_with(&filter) || filter.starts_with(&format!("{name}/"));
    let scripts = script::ALL.iter().filter(|(name, _)| store.supports(name) && may_match(name));
    let controls = scripts.map(|&(name, steps)| Cell::new(&store, name.to_owned(), steps, None));
    let controls = run_all(&store, controls.collect()).await;

    let cells = controls.iter().flat_map(|control| cells_of(control, faults));
    let cells = run_all(&store, cells.filter(|cell| cell.id.starts_with(&filter)).collect()).await;
    assert!(!cells.is_empty(), "no cell starts with {filter:?}");

    // Some requests occur only in some runs, but each fault must hit each step at least once.
    let mut hits = BTreeMap::new();
    for cell in &cells {
        *hits.entry(cell.id.rsplit_once('/').unwrap().0).or_default() |= cell.fired.get().is_some();
    }
    let missed = hits.into_iter().filter(|(_, has_fired): &(_, bool)| !has_fired);
    let mut failures: Vec<_> = missed.map(|(id, _)| (id, "the fault never fired".to_owned())).collect();

    for cell in controls.iter().chain(&cells) {
        let state = cell.state();
        if !state.findings.is_empty() || !filter.is_empty() {
            println!("{}: {}\n{}\n", cell.id, cell.steps, state.log.join("\n"));
        }
        failures.extend(state.findings.first().map(|finding| (&*cell.id, finding.clone())));
    }
    for (id, finding) in &failures {
        println!("{finding}\n    REDLOCK_TEST_CELL='{id}' ./run-tests --all sweep::{test}");
    }
    let fired = cells.iter().filter(|cell| cell.fired.get().is_some()).count();
    println!("{fired} of {} faults fired", cells.len());
    assert!(failures.is_empty(), "{} failures", failures.len());
}

/// One cell for each fault at each request that the steps with a star have sent in `control`.
fn cells_of(control: &Cell, faults: &[RequestFault]) -> Vec<Arc<Cell>> {
    let mut cells = Vec::new();
    for (step, word) in control.steps.split(' ').enumerate().filter(|(_, word)| word.starts_with('*')) {
        let mut requests = control.state().requests.clone();
        requests.retain(|request| request.step == step && request.number <= MAX_REQUESTS_PER_STEP);
        control.check(!requests.is_empty(), format!("the step {word} sent no request"));

        for (&fault, &request) in faults.iter().flat_map(|fault| requests.iter().map(move |at| (fault, at))) {
            let kind = if request.names_lock { "lock" } else { "other" };
            let id = format!("{}/{}/{fault:?}/{kind}{}", control.id, &word[1..], request.number);
            cells.push(Cell::new(&control.store, id, control.steps, Some((request, fault))));
        }
    }
    cells
}

async fn run_all(store: &Store, cells: Vec<Arc<Cell>>) -> Vec<Arc<Cell>> {
    let paced = stream::iter(&cells).then(async |cell| {
        // Start no cell while the machine is starved, because it would report a lack of progress.
        for pause in std::iter::once(millis(60)).chain(std::iter::repeat(millis(400))) {
            let due = Instant::now() + pause;
            sleep_until(due).then(|()| store.other.look("idle")).await.unwrap();
            if due.elapsed() < millis(50) {
                break;
            }
        }
        Arc::clone(cell)
    });
    let running = paced.map(|cell| tokio::spawn(script::run(cell)));
    running.buffer_unordered(MAX_RUNNING_CELLS).for_each(async |result| result.unwrap()).await;
    cells
}
