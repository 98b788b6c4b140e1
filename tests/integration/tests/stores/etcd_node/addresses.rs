//! The addresses of one node must lead to one cluster.

use redlock::env::Env as _;
use redlock::node::{NodeErrorKind, Reply};
use redlock::preflight::Severity;
use redlock::testing::servers::free_port;
use redlock::{BuildError, Locks};
use redlock_testkit::asking::acquisition;
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::network::{Direction, Proxy};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{LONG, fake_server};

use super::grpc_proxy::GrpcProxy;
use super::relay::Relay;
use super::*;

fn address(server: &EtcdEnsemble) -> String {
    server.member(0).address()
}

fn node_at(addresses: &[String]) -> Arc<EtcdNode> {
    start(EtcdConfig::new(addresses).unwrap().connect_timeout(CONNECT_TIMEOUT))
}

fn build(addresses: &[String]) -> Result<Locks, BuildError> {
    block_on(patient().nodes([url(addresses)]).build())
}

/// Puts another server at the address of a gateway.
fn replace(gateway: &Proxy, server: &EtcdEnsemble) {
    gateway.lead_to(&address(server));
    gateway.reset();
}

/// Closes the connections of a gateway, and each new one.
fn shut(gateway: &Proxy) {
    gateway.lead_to(&fake_server(drop).to_string());
    gateway.reset();
}

/// Takes the lock `held` directly.
fn hold(ensemble: &EtcdEnsemble) {
    assert!(is_granted(&acquire(&start(config(ensemble)), "held", 1, 600_000)));
}

/// Requests the lock `held` until a server replies, which must refuse it.
#[track_caller]
fn assert_finds_holder(node: &Arc<EtcdNode>) {
    eventually("the holder is found", || {
        let vote = acquire(node, "held", 2, 60_000);
        if vote.is_err() {
            return false;
        }

        // A quarantine would show that the client has turned to another cluster.
        refusal(vote, RefusalReason::Held);
        true
    });
}

#[track_caller]
fn assert_is_left_out(node: &Arc<EtcdNode>, stray: &str) {
    eventually("the stray is reported", || {
        let findings = block_on(Arc::clone(node).examine()).unwrap().findings;
        let mut warnings = findings.iter().filter(|finding| finding.severity() == Severity::Warning);
        warnings.any(|warning| warning.to_string().contains(&format!("{stray} is left out")))
    });
}

#[test]
fn independent_servers_are_refused_with_a_remedy_that_works() {
    let [first, twin] = start_with_equal_ids();
    let other = start_unsynced(1);
    let doctor_objects_to_one_name = |addresses: [&str; 2]| {
        let report = diagnose(&patient().nodes(["etcd://node.test"]).env(Resolver::new(&addresses)));
        report.of(Severity::Error).any(|error| error.to_string().contains("different etcd clusters"))
    };

    for second in [&twin, &other] {
        let addresses = [address(&first), address(second)];
        let error = build(&addresses).unwrap_err();
        assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
        for part in [&addresses[0], &addresses[1], "different etcd clusters", "members of one cluster"] {
            assert!(error.to_string().contains(part), "{error}");
        }

        assert_eq!(acquire(&node_at(&addresses), "a", 1, 60_000).unwrap_err().kind, NodeErrorKind::Foreign);
        assert_eq!(diagnose(&patient().nodes([url(&addresses)])).worst(), Severity::Error);
        assert!(doctor_objects_to_one_name([&addresses[0], &addresses[1]]));
    }

    let gateway = gateways(&[address(&first)]);
    assert!(!doctor_objects_to_one_name([&address(&first), &gateway.proxy(0, 0).reached_at()]));

    let locks = build(&[address(&first)]).unwrap();
    assert!(block_on(locks.lock("a").try_acquire()).unwrap().is_some());
}

#[test]
fn stray_that_is_first_and_fastest_is_left_out() {
    let [cluster, twin] = start_with_equal_ids();
    let other = start_unsynced(1);
    hold(&cluster);

    for stray in [&twin, &other] {
        let network = gateways(&[address(&cluster), address(&cluster)]);
        network.proxies().for_each(|gateway| gateway.delay(Some(millis(10)..millis(11)), 0));
        let addresses = [vec![address(stray)], network.reached_at(0)].concat();

        let node = node_at(&addresses);
        refusal(acquire(&node, "held", 2, 60_000), RefusalReason::Held);
        assert_is_left_out(&node, &addresses[0]);

        let report = diagnose(&patient().nodes([url(&addresses)]));
        assert_eq!(report.worst(), Severity::Warning, "{report}");
        assert_eq!(report.to_string().matches("is left out").count(), 1, "{report}");
        assert!(report.absent_members()[0].detail.contains("remove that address"), "{report}");

        // An outage of the majority must not promote it.
        network.proxies().for_each(shut);
        for _ in 0..5 {
            let vote = acquire(&node, "held", 2, 60_000);
            if vote.is_ok() {
                refusal(vote, RefusalReason::Held);
            }
        }
        assert_eq!(stray.lock_keys().unwrap(), [""; 0]);
    }
}

/// A cluster that has grown from one member to two, and that first member after a reinstall. All
/// have one cluster id.
fn start_grown_cluster() -> [EtcdEnsemble; 3] {
    let [first, second] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port("127.0.0.1").unwrap()));
    let options = EtcdEnsemble::options().args(["--unsafe-no-fsync"]);
    let alone = options
        .clone()
        .arg("--initial-advertise-peer-urls", &first)
        .arg("--initial-cluster", format!("m0={first}"));
    let reinstalled = alone.start(1).unwrap();
    let founder = alone.arg("--listen-peer-urls", &first).start(1).unwrap();
    hold(&founder);

    founder.ask("cluster/member/add", &format!(r#"{{"peerURLs":["{second}"]}}"#)).unwrap();
    let joining = options
        .args(["--name=m1", "--initial-cluster-state=existing"])
        .arg("--initial-cluster", format!("m0={first},m1={second}"))
        .arg("--initial-advertise-peer-urls", &second)
        .arg("--listen-peer-urls", &second);
    [founder, joining.start(1).unwrap(), reinstalled]
}

#[test]
fn reinstalled_member_is_left_out_until_it_rejoins() {
    let [founder, second, reinstalled] = start_grown_cluster();
    let network = gateways(&[address(&founder), address(&second), address(&second)]);
    let addresses = network.reached_at(0);
    let node = node_at(&addresses);
    let is_complete = || {
        let examined = block_on(Arc::clone(&node).examine());
        examined.is_ok_and(|examined| {
            examined.findings.iter().all(|finding| finding.severity() <= Severity::Note)
        })
    };
    eventually("all addresses serve", is_complete);

    replace(network.proxy(0, 0), &reinstalled);
    for node in [&node, &node_at(&addresses)] {
        assert_finds_holder(node);
        assert_is_left_out(node, &addresses[0]);
    }

    replace(network.proxy(0, 0), &founder);
    eventually("all addresses serve again", is_complete);

    // With two addresses, it is refused even while the other member is down.
    let node = node_at(&addresses[..2]);
    block_on(Arc::clone(&node).examine()).unwrap();
    shut(network.proxy(0, 1));
    replace(network.proxy(0, 0), &reinstalled);
    eventually("the conflict is found", || {
        acquire(&node, "held", 2, 60_000).is_err_and(|error| error.kind == NodeErrorKind::Foreign)
    });
}

#[test]
fn client_that_knew_the_founder_alone_fails_over_to_a_later_member() {
    // The reinstalled member replies as the founder did before the cluster grew.
    let [_founder, second, alone] = start_grown_cluster();
    let network = gateways(&[address(&alone), fake_server(drop).to_string()]);
    let node = node_at(&network.reached_at(0));
    lock_once(&node, "a", 1);

    shut(network.proxy(0, 0));
    eventually("the founder is gone", || acquire(&node, "b", 1, 60_000).is_err());
    replace(network.proxy(0, 1), &second);
    assert_finds_holder(&node);

    // If it is still alone when it returns, it is another cluster.
    replace(network.proxy(0, 0), &alone);
    eventually("the conflict is found", || {
        let vote = acquire(&node, "held", 2, 60_000);
        assert!(!is_granted(&vote), "a second holder");
        vote.is_err_and(|error| error.kind == NodeErrorKind::Foreign)
    });
}

#[test]
fn reply_of_another_cluster_on_an_open_connection_does_not_count() {
    let [cluster, stray] = [1, 1].map(start_unsynced);
    hold(&cluster);
    let relays = [(); 3].map(|()| Relay::to(address(&cluster)));
    let node = node_at(&relays.each_ref().map(|relay| relay.address.clone()));
    block_on(Arc::clone(&node).examine()).unwrap();

    // Only the first address can serve the next request.
    relays[1..].iter().for_each(|relay| relay.refuses("", "etcdserver: too many requests"));
    relays[0].divert("", address(&stray));
    acquire(&node, "held", 2, 60_000).unwrap_err();

    relays.iter().for_each(|relay| relay.be_honest());
    assert_finds_holder(&node);
    assert_is_left_out(&node, &relays[0].address);
}

#[test]
fn stray_that_refuses_the_login_stops_no_client() {
    let cluster = EtcdEnsemble::options().args(["--unsafe-no-fsync"]).auth().start(1).unwrap();
    let stray = start_unsynced(1);
    let network = gateways(&[address(&stray), address(&cluster), address(&cluster)]);
    let config = EtcdConfig::new(network.reached_at(0)).unwrap().connect_timeout(CONNECT_TIMEOUT);

    let node = start(config.clone().login(EtcdEnsemble::USER, cluster.password()));
    block_on(Arc::clone(&node).probe()).unwrap();
    lock_once(&node, "a", 1);

    let wrong = block_on(start(config.login(EtcdEnsemble::USER, "wrong")).probe()).unwrap_err();
    assert_eq!(wrong.kind, NodeErrorKind::Denied, "{wrong}");
}

#[test]
fn client_follows_the_majority_to_another_cluster() {
    let [old, twin] = start_with_equal_ids();
    let other = start_unsynced(1);
    let network = gateways(&vec![address(&old); 3]);

    // The client starts while only one address replies, and that one stays behind.
    network.proxies().skip(1).for_each(Proxy::crash);
    let env = MovedEnv::new();
    let config = EtcdConfig::new(network.reached_at(0)).unwrap().connect_timeout(CONNECT_TIMEOUT);
    let node = EtcdNode::start(config, env.clone(), Protections::default()).unwrap();
    lock_once(&node, "a", 1);

    // The twin has the same id and a higher revision.
    lock_once(&node_at(&[address(&twin)]), "a", 1);
    hold(&twin);
    for gateway in network.proxies().skip(1) {
        replace(gateway, &twin);
        gateway.recover();
    }
    let is_held = || block_on(Arc::clone(&node).inspect(name("held"))).is_ok_and(|found| found.held);
    eventually("the client uses the majority", is_held);
    refusal(acquire(&node, "free", 2, 60_000), RefusalReason::Quarantined);

    // The cluster is restored as a whole, which gives it a new id.
    network.proxies().for_each(|gateway| replace(gateway, &other));
    eventually("the new cluster grants after its quarantine", || {
        let mut request = acquisition("held", 2, 60_000);
        request.deadline = env.now() + LONG;
        let vote = block_on(Arc::clone(&node).acquire(request));
        if let Ok(Reply::Refused(refusal)) = &vote {
            env.pass(refusal.remaining.unwrap());
        }
        is_granted(&vote)
    });
    assert_eq!(other.lock_keys().unwrap(), ["redlock:held"]);
}

#[test]
fn gateways_and_proxies_to_one_member_are_one_cluster() {
    let server = start_unsynced(1);
    let proxies = [(); 2].map(|()| GrpcProxy::to(&server));
    let denying = Relay::to(address(&server));
    denying.refuses("MemberList", "etcdserver: permission denied");

    for addresses in
        [proxies.each_ref().map(|proxy| proxy.address.clone()), [denying.address.clone(), address(&server)]]
    {
        lock_once(&node_at(&addresses), "a", 1);

        let report = diagnose(&patient().nodes([url(&addresses)]));
        assert!(report.absent_members().is_empty() && report.worst() < Severity::Error, "{report}");
    }

    let report = diagnose(&patient().nodes([format!("etcd://{}", proxies[0].address)])).to_string();
    assert!(report.contains("gRPC proxy") && !report.contains("1 member"), "{report}");
}

#[test]
fn correct_list_waits_for_no_hanging_member_and_needs_no_lease() {
    let ensemble = start_unsynced(3);
    let network = gateways(&ensemble.addresses());
    let follower = (ensemble.leader().unwrap() + 1) % 3;
    ensemble.member(follower).pause().unwrap();
    network.proxy(0, follower).cut(Direction::Both);

    // Behind gateways a majority decides. Without them, one reply lists the other address.
    let direct = [follower, (follower + 1) % 3].map(|index| ensemble.member(index).address());
    for addresses in [network.reached_at(0), direct.to_vec()] {
        let node = start(EtcdConfig::new(addresses).unwrap().connect_timeout(LONG));
        let started = std::time::Instant::now();
        eventually("the node serves", || block_on(Arc::clone(&node).probe()).is_ok());
        assert!(started.elapsed() < LONG / 2);
    }
    assert_eq!(ensemble.leases().unwrap(), [0; 0]);
}

#[test]
fn emptied_etcd_gets_a_quarantine_although_it_keeps_its_id() {
    let [old, new] = start_with_equal_ids();
    crate::emptied::assert_waits_after_replacement("etcd", address(&old), &address(&new));
}

#[test]
fn first_reply_after_an_outage_is_compared_with_the_others() {
    let [cluster, stray] = [1, 1].map(start_unsynced);
    hold(&cluster);
    let network = gateways(&[address(&cluster), address(&cluster), address(&stray)]);
    network.proxies().for_each(Proxy::crash);
    let node = node_at(&network.reached_at(0));
    block_on(Arc::clone(&node).probe()).unwrap_err();

    network.proxies().take(2).for_each(|gateway| gateway.delay(Some(millis(200)..millis(201)), 0));
    network.proxies().for_each(Proxy::recover);
    assert_finds_holder(&node);
}
