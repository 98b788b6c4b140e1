//! Executes schedules against mocks: every fault is repaired in the end, whatever fails.

use std::cell::RefCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use redlock_chaos::fault::{
    ClientControl, FaultKind, Figures, Injection, Injector, Plan, check, play, possible, schedule,
};
use redlock_chaos::fleet::{Action, CLOCK_STEPS, Fleet, FleetError};
use redlock_chaos::history::{RunEvent, Target};
use redlock_testkit::network::{Direction, Network};

const NODES: usize = 3;
const CLIENTS: usize = 2;

/// The active faults of a node or a client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Ailment {
    dead: bool,
    stopped: bool,
    full: bool,
    replica: bool,
    is_wrong: bool,
    rate: i32,
}

/// Mock nodes and clients, on which every nth action can fail.
#[derive(Debug, Default)]
struct Mock {
    nodes: Mutex<[Ailment; NODES]>,
    clients: Mutex<[Ailment; CLIENTS]>,
    done: AtomicUsize,
    fails_every: Option<usize>,
    /// All actions fail after this many.
    breaks_after: Option<usize>,
    lacks: Vec<Action>,
}

impl Mock {
    fn fails(&self) -> bool {
        let done = self.done.fetch_add(1, Ordering::SeqCst) + 1;
        self.fails_every.is_some_and(|every| done.is_multiple_of(every))
            || self.breaks_after.is_some_and(|after| done > after)
    }

    #[track_caller]
    fn assert_healed(&self) {
        assert_eq!(*self.nodes.lock().unwrap(), [Ailment::default(); NODES]);
        assert_eq!(*self.clients.lock().unwrap(), [Ailment::default(); CLIENTS]);
    }
}

impl Fleet for Mock {
    fn kind(&self) -> &'static str {
        "mock"
    }

    fn server(&self) -> String {
        String::new()
    }

    fn addresses(&self) -> Vec<String> {
        vec!["127.0.0.1:1".to_owned(); NODES]
    }

    fn config(&self, _: &[String]) -> String {
        String::new()
    }

    fn actions(&self) -> Vec<Action> {
        use Action::*;
        let all = [
            Kill,
            Start,
            StartEmpty,
            LosePower,
            Pause,
            Resume,
            Flush,
            Promote,
            SwitchOver,
            Attach,
            Detach,
            BackUp,
            Fill,
            Free,
            ClockRate(0),
        ];
        all.into_iter().chain(CLOCK_STEPS).filter(|action| !self.lacks.contains(action)).collect()
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        let ailment = &mut self.nodes.lock().unwrap()[node];
        let fails = self.fails();
        match action {
            Action::Kill => {
                assert!(!ailment.dead, "it is dead already");
                ailment.dead = true;
            }
            // A failed restart leaves the node down.
            Action::LosePower | Action::Promote => ailment.dead = fails,
            Action::Pause => {
                assert!(!ailment.stopped && !ailment.dead, "there is nothing to stop");
                ailment.stopped = true;
            }
            Action::Fill => ailment.full = true,
            Action::Attach => ailment.replica = true,
            _ if fails => {}
            Action::Start | Action::StartEmpty => ailment.dead = false,
            Action::Resume => ailment.stopped = false,
            Action::Free => ailment.full = false,
            Action::Detach => ailment.replica = false,
            Action::ClockRate(rate) => ailment.rate = rate,
            Action::ClockForward(_) | Action::ClockBack(_) => ailment.is_wrong = true,
            Action::ClockRight => ailment.is_wrong = false,
            Action::Flush | Action::BackUp | Action::Lag | Action::SwitchOver => assert!(!ailment.dead),
        }
        match fails {
            true => Err(FleetError::Failed { node: node.to_string(), detail: "it failed".to_owned() }),
            false => Ok(()),
        }
    }

    fn lock_keys(&self, _: usize, _: &str) -> Result<Vec<String>, FleetError> {
        Ok(Vec::new())
    }
}

impl ClientControl for Mock {
    fn pause(&self, client: usize) -> io::Result<()> {
        self.clients.lock().unwrap()[client].stopped = true;
        if self.fails() { Err(io::Error::other("it failed")) } else { Ok(()) }
    }

    fn resume(&self, client: usize) -> io::Result<()> {
        if self.fails() {
            return Err(io::Error::other("it failed"));
        }
        self.clients.lock().unwrap()[client].stopped = false;
        Ok(())
    }

    fn kill_and_replace(&self, _: usize) -> io::Result<()> {
        if self.fails() { Err(io::Error::other("it failed")) } else { Ok(()) }
    }
}

/// Executes a schedule, and returns its result and its events.
fn played(mock: &Mock, injections: &[Injection]) -> (Result<(), String>, Vec<RunEvent>) {
    let network = Network::start(&mock.addresses(), CLIENTS).unwrap();
    let injector = Injector { fleet: mock, network: &network, clients: mock };
    let events = RefCell::new(Vec::new());
    let record = |event| events.borrow_mut().push(event);
    // A slow machine would postpone faults beyond the end of a short plan.
    let (plan, stop) = (Plan { length: Duration::from_secs(3600), ..brief() }, AtomicBool::new(false));
    let outcome = play(&injector, &plan, injections, &record, &stop, &|progress| {
        stop.store(progress.started == progress.of && progress.elapsed > brief().length, Ordering::SeqCst);
    })
    .map(drop);
    assert!(!network.proxies().any(|way| way.is_losing_a_reply()));
    (outcome, events.into_inner())
}

fn plan(seed: u64) -> Plan {
    let ttl = Duration::from_millis(500);
    Plan { nodes: NODES, clients: CLIENTS, ttl, max_ttl: ttl, interval: ttl / 2, ..super::plan(seed) }
}

fn brief() -> Plan {
    Plan { length: Duration::from_secs(1), ttl: Duration::from_millis(8), ..plan(0) }
}

/// A short schedule with several faults of each kind.
fn injections(seed: u64) -> Vec<Injection> {
    schedule(&plan(seed))
        .into_iter()
        // Compresses the schedule.
        .map(|injection| Injection {
            after: injection.after / 60,
            lasts: injection.lasts.map(|lasts| lasts / 60),
            ..injection
        })
        .collect()
}

fn one(id: u64, kind: FaultKind, target: Target, figures: Figures) -> Injection {
    let lasts = Some(Duration::from_secs(3600));
    Injection { id, after: Duration::ZERO, lasts, kind, target, figures }
}

#[test]
fn lasting_faults_are_repaired() {
    let mock = Mock::default();
    let injections = injections(1);
    let (outcome, events) = played(&mock, &injections);
    outcome.unwrap();
    mock.assert_healed();
    // The mock has no client that could reach a step.
    for injection in injections.iter().filter(|injection| !injection.kind.waits_for_step()) {
        let begins = events
            .iter()
            .position(|event| matches!(event, RunEvent::Fault { id, .. } if *id == injection.id));
        let heals = events.iter().position(|event| *event == RunEvent::Healed { id: injection.id });
        assert_eq!((begins.is_some(), heals.is_some()), (true, injection.lasts.is_some()), "{injection:?}");
        assert!(heals.is_none() || begins < heals);
    }
}

#[test]
fn faults_are_repaired_despite_failed_actions() {
    for every in 2..6 {
        let mock = Mock { fails_every: Some(every), ..Mock::default() };
        let (outcome, events) = played(&mock, &injections(every as u64));
        outcome.unwrap();
        mock.assert_healed();
        assert!(events.iter().any(|event| matches!(event, RunEvent::Failed { .. })));
    }
}

#[test]
fn failed_repair_is_named_in_the_error() {
    let mock = Mock { breaks_after: Some(1), ..Mock::default() };
    let injection = one(0, FaultKind::Kill, Target::Node(1), Figures::None);
    let injection = Injection { lasts: Some(Duration::from_millis(1)), ..injection };
    let (outcome, events) = played(&mock, &[injection]);
    let error = outcome.unwrap_err();
    assert!(error.contains("kill") && error.contains("Node(1)") && error.contains("it failed"), "{error}");
    assert!(events.iter().any(|event| matches!(event, RunEvent::Failed { id: 0, .. })));
}

/// One fault of each lasting kind, with a repair that is never due.
fn lasting() -> Vec<Injection> {
    let way = Target::Way { client: 0, node: 0 };
    vec![
        one(0, FaultKind::Kill, Target::Node(0), Figures::None),
        one(1, FaultKind::Pause, Target::Node(1), Figures::None),
        one(2, FaultKind::Slew, Target::Node(2), Figures::Rate(80_000)),
        one(3, FaultKind::ClientPause, Target::Client(1), Figures::None),
        one(4, FaultKind::Partition, Target::Client(1), Figures::Cut(Direction::Both)),
        one(5, FaultKind::ReplyLost, way, Figures::ReplyTo(None)),
    ]
}

#[test]
fn stopped_run_repairs_its_faults() {
    let mock = Mock::default();
    let network = Network::start(&mock.addresses(), CLIENTS).unwrap();
    let injector = Injector { fleet: &mock, network: &network, clients: &mock };
    let (stop, events) = (AtomicBool::new(false), RefCell::new(Vec::new()));
    play(&injector, &brief(), &lasting(), &|event| events.borrow_mut().push(event), &stop, &|progress| {
        if progress.started == lasting().len() {
            assert!(mock.nodes.lock().unwrap()[0].dead && mock.clients.lock().unwrap()[1].stopped);
            assert!(network.proxy(0, 0).is_losing_a_reply());
            stop.store(true, Ordering::SeqCst);
        }
    })
    .unwrap();
    mock.assert_healed();
    assert!(!network.proxy(0, 0).is_losing_a_reply());
    for id in 0..6 {
        assert!(events.borrow().contains(&RunEvent::Healed { id }), "{id}");
    }
}

#[test]
fn faults_are_repaired_after_a_panic() {
    let mock = Mock::default();
    let network = Network::start(&mock.addresses(), CLIENTS).unwrap();
    let injector = Injector { fleet: &mock, network: &network, clients: &mock };
    let recorded = AtomicUsize::new(0);
    let panics = catch_unwind(AssertUnwindSafe(|| {
        let record = |_| assert!(recorded.fetch_add(1, Ordering::SeqCst) < 4, "no room is left");
        play(&injector, &brief(), &lasting(), &record, &AtomicBool::new(false), &|_| {})
    }));
    assert!(panics.is_err());
    mock.assert_healed();
}

#[test]
fn unsupported_fault_lists_the_supported_ones() {
    let mock = Mock { lacks: vec![Action::LosePower, Action::ClockRate(0)], ..Mock::default() };
    let possible = possible(&mock);
    assert_eq!(possible.len(), FaultKind::ALL.len() - 2);
    assert_eq!(check(&mock, &possible), Ok(()));
    let error = check(&mock, &[FaultKind::Kill, FaultKind::Power, FaultKind::Slew]).unwrap_err();
    assert!(
        error.contains("cannot have these faults: power, slew; it can have: kill, amnesia, pause"),
        "{error}"
    );
}
