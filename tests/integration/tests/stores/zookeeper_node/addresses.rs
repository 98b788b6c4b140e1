//! The addresses of one node must lead to one ensemble.

use std::io::{Read as _, Write as _};

use redlock::node::{NodeErrorKind, RefusalReason};
use redlock::testing::servers::ZooKeeperMember;
use redlock_testkit::asking::refusal;
use redlock_testkit::network::{Direction, Proxy};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{LIMIT, balancer, fake_server, patient, poll};

use super::*;

/// Waits until the node reports a conflict of this kind, and returns its text.
#[track_caller]
fn await_conflict(node: &Arc<ZooKeeperNode>, kind: NodeErrorKind) -> String {
    let is_conflict = |error: &NodeError| error.kind == kind && error.detail.contains("lead to different");
    let probe = || block_on(Arc::clone(node).probe());

    let error = poll(LIMIT, probe, |result| result.as_ref().is_err_and(is_conflict)).unwrap_err();
    assert!(is_conflict(&error), "{error}");
    error.detail
}

#[test]
fn standalone_servers_are_told_apart() {
    // They answer no four-letter word but `srvr`, which cannot be switched off.
    let options = ZooKeeperEnsemble::options().setting("4lw.commands.whitelist", "");
    let servers = [(); 2].map(|()| options.start(1).unwrap());
    let [one, other] = &servers;

    independent_servers_vote_only_as_separate_nodes(&servers);
    stray_is_never_used_but_a_whole_move_is_followed(one, other);
    late_contradiction_ends_the_vote(one, other);
    standalone_server_is_not_used_beside_a_slow_or_leaderless_address(one, other);
    preflight_finds_a_stray_and_a_name_of_two_servers(one, other);
    start_does_not_wait_for_a_silent_minority(one);
}

fn independent_servers_vote_only_as_separate_nodes(servers: &[ZooKeeperEnsemble; 2]) {
    let addresses = servers.each_ref().map(|server| server.member(0).address());
    let url = format!("zookeeper://{}/chroot", addresses.join(","));
    let separate = patient().nodes(servers.iter().map(ZooKeeperEnsemble::url)).build_blocking().unwrap();
    drop(separate.lock("a").acquire().unwrap());

    // A reader needs no stored id.
    let reader = block_on(patient().nodes([&url]).look()).unwrap().remove(0);
    assert_eq!(block_on(reader.probe()).unwrap_err().kind, NodeErrorKind::Foreign);

    let error = patient().nodes([&url]).build_blocking().unwrap_err().to_string();
    assert!(error.contains(&format!("{} and {} lead to different", addresses[0], addresses[1])), "{error}");
    assert!(error.contains("a node with its own URL"), "{error}");

    let balanced = balancer(addresses.to_vec());
    let report = diagnose(&patient().nodes([format!("zookeeper://{balanced}")])).to_string();
    assert!(report.contains(&format!("connections to {balanced} lead to different")), "{report}");
}

fn stray_is_never_used_but_a_whole_move_is_followed(main: &ZooKeeperEnsemble, stray: &ZooKeeperEnsemble) {
    let network = gateways(&[stray, main, main]);
    let holder = connected(config(main, "stray"));
    counter(acquire(&holder, "a", 1, 50_000));

    // The stray replies first.
    for gateway in [1, 2] {
        network.proxy(0, gateway).delay(Some(millis(50)..millis(51)), 0);
    }
    let node = connected(config_at(&network.reached_at(0), "stray").longest_ttl(millis(1_000)));
    refusal(acquire(&node, "a", 2, 1_000), RefusalReason::Held);

    shut(&network, [1, 2]);
    await_conflict(&node, NodeErrorKind::Unreachable);

    // One address stays dead.
    network.proxy(0, 1).lead_to(&stray.member(0).address());
    network.proxy(0, 1).recover();
    eventually("the node has moved", || is_granted(&acquire(&node, "a", 2, 1_000)));
}

fn late_contradiction_ends_the_vote(one: &ZooKeeperEnsemble, other: &ZooKeeperEnsemble) {
    let network = gateways(&[one, other]);
    shut(&network, [1]);
    let node = connected(config_at(&network.reached_at(0), "late"));
    counter(acquire(&node, "a", 1, 50_000));

    network.proxy(0, 1).recover();
    await_conflict(&node, NodeErrorKind::Foreign);

    assert!(extend(&node, "a", 1, 50_000).is_err());
    assert!(one.data("/late/a/lock").unwrap().is_some(), "its holder still relies on the lock");
}

fn standalone_server_is_not_used_beside_a_slow_or_leaderless_address(
    one: &ZooKeeperEnsemble,
    other: &ZooKeeperEnsemble,
) {
    for server in [one, other] {
        drop(connected(config(server, "beside")));
    }

    let network = gateways(&[one, other]);
    network.proxy(0, 1).delay(Some(millis(200)..millis(201)), 0);
    let node = start(config_at(&network.reached_at(0), "beside").connect_timeout(LIMIT));
    assert_eq!(block_on(node.probe()).unwrap_err().kind, NodeErrorKind::Foreign);

    let leaderless = fake_server(|mut client| {
        let mut word = [0; 4];
        if client.read_exact(&mut word).is_ok() && &word == b"srvr" {
            let _ = client.write_all(b"This ZooKeeper instance is not currently serving requests\n");
        }
    });
    let node = start(config_at(&[one.member(0).address(), leaderless.to_string()], "beside"));
    let error = block_on(node.probe()).unwrap_err();
    assert!(error.kind.is_transient() && error.detail.contains("lead to different"), "{error}");
}

fn preflight_finds_a_stray_and_a_name_of_two_servers(one: &ZooKeeperEnsemble, other: &ZooKeeperEnsemble) {
    let gateways = gateways(&[one, one, other]);
    let addresses = gateways.reached_at(0);
    let at = |addresses: &[String]| patient().zookeeper(config_at(addresses, "doctor"));

    let text = diagnose(&at(&addresses[..2])).to_string();
    assert!(!text.contains("different"), "{text}");

    let text = diagnose(&at(&addresses)).to_string();
    assert!(text.contains(&format!("{} is left out", addresses[2])), "{text}");

    let resolver = Resolver::new(&[&addresses[0], &addresses[2]]);
    let text = diagnose(&at(&["node.test:2181".to_owned()]).env(resolver)).to_string();
    assert!(text.contains("connections to node.test:2181 lead to different"), "{text}");
}

fn start_does_not_wait_for_a_silent_minority(server: &ZooKeeperEnsemble) {
    let network = gateways(&[server; 3]);
    network.proxy(0, 0).cut(Direction::Both);

    // The request ends long before an attempt at the silent address does.
    let node = start(config_at(&network.reached_at(0), "redlock").connect_timeout(LIMIT));
    counter(acquire(&node, "prompt", 1, 1_000));

    network.proxy(0, 0).mend();
    eventually("one connection is left", || network.proxies().map(Proxy::connections).sum::<usize>() == 1);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn members_of_two_ensembles_are_told_apart() {
    let [main, other] = [(); 2].map(|()| ZooKeeperEnsemble::start(3).unwrap());
    let holder = connected(config(&main, "two"));
    counter(acquire(&holder, "a", 1, 50_000));
    let mixed = [other.member(0), main.member(0), main.member(1)].map(ZooKeeperMember::address);

    await_conflict(&start(config_at(&mixed[..2], "two")), NodeErrorKind::Foreign);
    for _ in 0..5 {
        refusal(acquire(&connected(config_at(&mixed, "two")), "a", 2, 1_000), RefusalReason::Held);
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn standalone_stray_is_not_used_during_an_election() {
    let ensemble = ZooKeeperEnsemble::start(3).unwrap();
    let stray = ZooKeeperEnsemble::start(1).unwrap();
    ensemble.member(1).kill();
    ensemble.member(2).kill();
    eventually("the last member has no leader", || ensemble.member(0).mode().is_none());

    let mixed = [stray.member(0), ensemble.member(0), ensemble.member(1)].map(ZooKeeperMember::address);
    let node = start(config_at(&mixed, "redlock"));
    await_conflict(&node, NodeErrorKind::Unreachable);

    ensemble.member(1).restart().unwrap();
    eventually("the node grants", || is_granted(&acquire(&node, "a", 1, 50_000)));
    assert!(ensemble.data("/redlock/a/lock").unwrap().is_some());
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn start_does_not_wait_for_a_frozen_member_that_the_ensemble_lists() {
    let ensemble = ZooKeeperEnsemble::start(3).unwrap();
    let leader = ensemble.leader().unwrap();
    let follower = ensemble.member((leader + 1) % 3);
    follower.pause().unwrap();

    let addresses = [follower.address(), ensemble.member(leader).address()];
    let node = start(config_at(&addresses, "redlock").connect_timeout(LIMIT));
    counter(acquire(&node, "a", 1, 1_000));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn standalone_server_with_a_copied_id_is_a_stray() {
    let ensemble = ZooKeeperEnsemble::start(3).unwrap();
    let copy = ZooKeeperEnsemble::start(1).unwrap();
    let _clients = [&ensemble, &copy].map(|servers| connected(config(servers, "copy")));

    let path = "/copy/#redlock:id";
    let id = ensemble.data(path).unwrap().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = zookeeper_client::Client::connect(&copy.member(0).address()).await.unwrap();
        client.set_data(path, &id, None).await.unwrap();
    });

    let mixed = [copy.member(0), ensemble.member(0), ensemble.member(1)].map(ZooKeeperMember::address);
    await_conflict(&start(config_at(&mixed[..2], "copy")), NodeErrorKind::Foreign);

    let text = diagnose(&patient().zookeeper(config_at(&mixed, "copy"))).to_string();
    assert!(text.contains(&format!("{} is left out", mixed[0])), "{text}");
}
