//! A slow, frozen or full server gets no further sessions from a client.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Mutex, MutexGuard};

use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, fake_server};

use super::*;

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Condition {
    #[default]
    Healthy,
    /// It replies only to `srvr`, and reports a backlog.
    SlowDisk,
    /// Like `SlowDisk`, but it has no other clients and so reports no backlog.
    UnusedSlowDisk,
    Frozen,
    /// It closes new connections.
    Full,
}

#[derive(Default)]
struct State {
    condition: Condition,
    session_requests: usize,
    /// The number of `srvr` commands in the current condition.
    probes: usize,
}

/// A real server, behind a gateway that imitates its conditions.
struct Member {
    address: String,
    network: Network,
    state: Arc<Mutex<State>>,
}

impl Member {
    fn of(server: &ZooKeeperEnsemble, condition: Condition) -> Self {
        let network = gateways(&[server]);
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let gateway = network.proxy(0, 0).reached_at();
        let address = fake_server(move |client| drop(serve(client, &gateway, &shared))).to_string();

        let member = Self { address, network, state };
        member.set(condition);
        member
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn set(&self, condition: Condition) {
        match condition {
            Condition::SlowDisk | Condition::UnusedSlowDisk | Condition::Frozen => {
                self.network.proxy(0, 0).cut(Direction::Both)
            }
            Condition::Healthy | Condition::Full => self.network.proxy(0, 0).mend(),
        }

        let mut state = self.state();
        state.condition = condition;
        state.probes = 0;
    }

    fn config(&self) -> ZooKeeperConfig {
        config_at(std::slice::from_ref(&self.address), "overload")
    }

    fn await_probes(&self, count: usize) {
        eventually("the client tests the server", || self.state().probes >= count);
    }

    /// Checks that an extension succeeds if the stall ends after the client's second probe.
    fn assert_extends_after_stall(&self, node: &Arc<ZooKeeperNode>, lock: &str) {
        thread::scope(|scope| {
            scope.spawn(|| assert!(is_granted(&extend(node, lock, 1, 50_000))));
            self.await_probes(2);
            self.network.proxy(0, 0).mend();
        });
    }
}

fn serve(mut client: TcpStream, gateway: &str, state: &Mutex<State>) -> io::Result<()> {
    let mut start = [0; 4];
    client.read_exact(&mut start)?;
    let is_probe = &start == b"srvr";

    let mut state = state.lock().unwrap();
    state.probes += usize::from(is_probe);
    state.session_requests += usize::from(!is_probe);
    match state.condition {
        Condition::Full => return Ok(()),
        Condition::SlowDisk if is_probe => return client.write_all(b"Outstanding: 3\nZxid: 0x7\n"),
        Condition::UnusedSlowDisk if is_probe => return client.write_all(b"Outstanding: 0\nZxid: 0x7\n"),
        _ => drop(state),
    }

    let mut server = TcpStream::connect(gateway)?;
    server.write_all(&start)?;
    thread::scope(|scope| {
        for (mut from, mut to) in [(&client, &server), (&server, &client)] {
            scope.spawn(move || {
                let _ = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
                to.shutdown(Shutdown::Both)
            });
        }
    });
    Ok(())
}

#[test]
fn struggling_server_gets_no_further_sessions() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    drop(connected(config(&server, "overload")));

    thread::scope(|scope| {
        scope.spawn(|| slow_disk_keeps_its_session(&server));
        scope.spawn(|| slow_ensemble_gets_one_trial_session(&server));
        scope.spawn(|| busy_slow_ensemble_gets_one_extra_probe(&server));
        scope.spawn(|| slow_start_takes_one_session(&server));
        scope.spawn(|| frozen_server_collects_one_request(&server));
        scope.spawn(|| start_outlasts_a_full_server(&server));
        scope.spawn(|| lasting_limit_is_named(&server));
        scope.spawn(|| member_that_is_cut_off_is_left(&server));
    });
}

fn slow_disk_keeps_its_session(server: &ZooKeeperEnsemble) {
    let member = Member::of(server, Condition::Healthy);
    let node = connected(member.config().connect_timeout(millis(3_000)));
    counter(acquire(&node, "slow", 1, 50_000));
    let before = member.state().session_requests;

    member.set(Condition::SlowDisk);
    member.assert_extends_after_stall(&node, "slow");
    assert_eq!(member.state().session_requests, before);
}

fn slow_start_takes_one_session(server: &ZooKeeperEnsemble) {
    let member = Member::of(server, Condition::SlowDisk);
    let node = start(member.config());

    // The second test begins at the end of the connect timeout.
    member.await_probes(2);
    member.set(Condition::Healthy);
    counter(acquire(&node, "start", 1, 1_000));
    assert_eq!(member.state().session_requests, 1);
}

fn frozen_server_collects_one_request(server: &ZooKeeperEnsemble) {
    let member = Member::of(server, Condition::Frozen);
    let node = start(member.config().connect_timeout(millis(2_000)));

    member.await_probes(3);
    assert_eq!(member.state().session_requests, 1);

    member.set(Condition::Healthy);
    eventually("the node grants", || is_granted(&acquire(&node, "frozen", 1, 1_000)));
}

fn start_outlasts_a_full_server(server: &ZooKeeperEnsemble) {
    let member = Member::of(server, Condition::Full);
    let node = start(member.config().connect_timeout(LIMIT));

    thread::scope(|scope| {
        scope.spawn(|| block_on(node.probe()).unwrap());
        eventually("the client tries again", || member.state().session_requests >= 3);
        member.set(Condition::Healthy);
    });
}

fn lasting_limit_is_named(server: &ZooKeeperEnsemble) {
    let member = Member::of(server, Condition::Full);

    let error = block_on(start(member.config()).probe()).unwrap_err();
    assert!(error.kind.is_transient() && error.detail.contains("maxClientCnxns"), "{error}");
}

/// Connects a node to the first of three members, and waits until it has compared the others with
/// it.
fn connect_to_first(server: &ZooKeeperEnsemble) -> ([Member; 3], Arc<ZooKeeperNode>) {
    let members =
        [Condition::Healthy, Condition::Full, Condition::Full].map(|condition| Member::of(server, condition));
    let addresses = members.each_ref().map(|member| member.address.clone());
    let node = connected(config_at(&addresses, "overload").connect_timeout(millis(3_000)));

    // The node keeps asking the others until each has granted a session.
    members.iter().for_each(|member| member.set(Condition::Healthy));
    for member in &members[1..] {
        let gateway = member.network.proxy(0, 0);
        eventually("the member was compared", || gateway.was_used() && gateway.connections() == 0);
    }
    (members, node)
}

fn slow_ensemble_gets_one_trial_session(server: &ZooKeeperEnsemble) {
    let (members, node) = connect_to_first(server);
    let requests = || members.iter().map(|member| member.state().session_requests).sum::<usize>();
    counter(acquire(&node, "ensemble", 1, 50_000));
    let before = requests();

    members[1..].iter().for_each(|member| member.set(Condition::UnusedSlowDisk));
    members[0].set(Condition::SlowDisk);
    members[0].assert_extends_after_stall(&node, "ensemble");
    assert!(requests() <= before + 1);
}

fn busy_slow_ensemble_gets_one_extra_probe(server: &ZooKeeperEnsemble) {
    let (members, node) = connect_to_first(server);
    let probes = || members[1..].iter().map(|member| member.state().probes).sum::<usize>();
    counter(acquire(&node, "busy", 1, 50_000));

    members.iter().rev().for_each(|member| member.set(Condition::SlowDisk));
    let before = probes();
    members[0].assert_extends_after_stall(&node, "busy");
    assert!(probes() <= before + 1);
}

fn member_that_is_cut_off_is_left(server: &ZooKeeperEnsemble) {
    let (members, node) = connect_to_first(server);
    counter(acquire(&node, "job", 1, 50_000));

    // Only this member stalls. A client that waited out the silence would test it at least four
    // times.
    members[0].set(Condition::SlowDisk);
    extend(&node, "job", 1, 50_000).unwrap_err();
    let probes = members[0].state().probes;
    assert!(probes < 4, "{probes}");
    eventually("the lock moves", || is_granted(&extend(&node, "job", 1, 50_000)));
}
