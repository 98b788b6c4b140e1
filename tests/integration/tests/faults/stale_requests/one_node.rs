//! One node is asked while its server stands still, given up at the deadline, and goes on a moment later: hundreds of times.

use std::ops::Range;
use std::sync::Arc;
use std::thread;

use futures::executor::block_on;
use redlock::Protections;
use redlock::node::{Fence, Node, NodeFuture, Raise, Reply};
use redlock_testkit::asking::{RETENTION, acquisition, extension, is_granted, raising};

use crate::stale_requests::Line;
use crate::stale_requests::stopped::Stopped;

/// How many requests every test sends in vain.
const TRIES: u8 = 240;
/// As many servers share them.
const SERVERS: u8 = 4;

/// What a node is asked that must not happen late.
#[derive(Debug, Clone, Copy)]
enum Ask {
    Acquire,
    Extend,
    Raise,
}

/// Asks in vain; returns how many of the requests took effect nevertheless.
fn late_effects(ask: Ask, line: Line, protections: Protections) -> usize {
    // How many requests are sent while a server stands still once. A connection is given up only after a second.
    let each_stop = if let Line::Kept = line { 1 } else { 30 };
    thread::scope(|scope| {
        let servers = [(); SERVERS as usize].map(|()| {
            scope.spawn(move || {
                let stopped = Stopped::start(protections);
                let stops = (0..TRIES / SERVERS).step_by(each_stop.into());
                stops.map(|first| once(&stopped, ask, line, first..first + each_stop)).sum::<usize>()
            })
        });
        servers.into_iter().map(|server| server.join().unwrap()).sum()
    })
}

/// One stop of the server.
fn once(stopped: &Stopped, ask: Ask, line: Line, numbers: Range<u8>) -> usize {
    stopped.connect();
    // Those that are to be extended or raised hold the lock for a minute already.
    for number in numbers.clone().filter(|_| !matches!(ask, Ask::Acquire)) {
        let mut request = acquisition(name(number), number, 60_000);
        request.fence = Some(Fence::new(0, 1, RETENTION));
        assert!(is_granted(&block_on(Arc::clone(&stopped.node).acquire(request))));
    }
    stopped.ask_in_vain(line, |deadline| {
        numbers.clone().map(|number| request(stopped, ask, number, deadline)).collect()
    });
    let late = numbers.filter(|&number| took_effect(stopped, ask, number)).count();
    stopped.server.command(&["FLUSHALL"]).unwrap();
    late
}

/// Far beyond where a minute's hold begins to count.
const RAISED: u64 = 1 << 52;

fn name(number: u8) -> String {
    format!("a-{number}")
}

fn request(stopped: &Stopped, ask: Ask, number: u8, deadline: redlock::Instant) -> NodeFuture<Reply> {
    let (node, name) = (Arc::clone(&stopped.node), name(number));
    // Every other one without fencing.
    let is_fenced = number.is_multiple_of(2);
    match ask {
        Ask::Acquire => {
            let mut request = acquisition(name, number, 60_000);
            (request.deadline, request.fence) = (deadline, is_fenced.then(|| Fence::new(0, 1, RETENTION)));
            node.acquire(request)
        }
        Ask::Extend => {
            let mut request = extension(name, number, 600_000);
            (request.deadline, request.fence) = (deadline, is_fenced.then(|| Raise::new(RAISED, RETENTION)));
            node.extend(request)
        }
        Ask::Raise => {
            let mut request = raising(name, number, RAISED);
            request.deadline = deadline;
            node.raise(request)
        }
    }
}

/// Whether the server shows a trace of the request.
fn took_effect(stopped: &Stopped, ask: Ask, number: u8) -> bool {
    let lock = format!("redlock:{}", name(number));
    let counter = format!("#redlock:aux:{{{lock}}}");
    let server = &stopped.server;
    let integer = |command: &[&str]| server.command(command).unwrap().integer().unwrap();
    let is_raised = || server.command(&["GET", &counter]).unwrap().text() == Some(&RAISED.to_string());
    match ask {
        Ask::Acquire => integer(&["EXISTS", &lock, &counter]) > 0,
        Ask::Extend => integer(&["PTTL", &lock]) > 60_000 || is_raised(),
        Ask::Raise => is_raised(),
    }
}

fn nothing_happens_late(line: Line, asks: &[Ask]) {
    for &ask in asks {
        assert_eq!(late_effects(ask, line, Protections::default()), 0, "{ask:?}, of {TRIES}");
        let late = late_effects(ask, line, Protections::without("stale_deadline").unwrap());
        assert!(late > 0, "{ask:?}: the safeguard is not missed");
    }
}

#[test]
fn a_stopped_server_grants_extends_and_raises_nothing_when_it_goes_on() {
    nothing_happens_late(Line::Kept, &[Ask::Acquire, Ask::Extend, Ask::Raise]);
}

#[test]
fn a_stopped_server_grants_and_extends_nothing_over_connections_that_were_given_up() {
    nothing_happens_late(Line::GivenUp, &[Ask::Acquire, Ask::Extend]);
}
