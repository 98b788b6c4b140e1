//! Servers that cannot be reached, or are not what they should be.

use std::net::TcpListener;
use std::time::Duration;

use futures::executor::block_on;
use redlock::BuildError;
use redlock::config::Config;
use redlock::node::NodeErrorKind;
use redlock::testing::servers::{RedisFleet, RedisServer, free_port};
use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::network::{Network, Protocol};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{LIMIT, patient, with_timeouts};

use crate::bad_input::{refused, urls};

/// A port on which nobody listens.
fn closed() -> String {
    format!("127.0.0.1:{}", free_port("127.0.0.1").unwrap())
}

#[test]
fn each_unreachable_node_is_named_with_its_reason() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses =
        [closed(), "no-such-host.invalid:6379".to_owned(), silent.local_addr().unwrap().to_string()];
    let error = refused(
        patient().env(Resolver::new(&[])).nodes(addresses.iter().map(|address| format!("redis://{address}"))),
    );
    let text = error.to_string();
    let BuildError::NoQuorum { nodes, .. } = error else { panic!("{error}") };
    assert_eq!(nodes.len(), 3);
    for (node, address) in nodes.iter().zip(&addresses) {
        assert_eq!(*node.node, **address);
        assert_eq!(node.kind, NodeErrorKind::Unreachable, "{node}");
        assert!(text.contains(&node.to_string()), "{text}");
    }
    assert!(nodes[0].detail.contains("refused"), "{}", nodes[0]);
    assert!(text.contains("the host no-such-host.invalid does not resolve"), "{text}");
    assert!(nodes[2].detail.contains("no reply"), "{}", nodes[2]);
}

#[test]
fn a_start_without_quorum_waits_for_nodes_that_come_later() {
    let fleet = RedisFleet::start(3).unwrap();
    fleet.iter().take(2).for_each(RedisServer::kill);
    let builder = |allowed: bool| {
        let text = format!(
            "[lock.redlock]\nnodes = {:?}\nrestartGuard = false\nstartWithoutQuorum = {allowed}",
            fleet.urls()
        );
        with_timeouts(Config::from_toml_str(&text, "lock.toml".as_ref()).unwrap().into_builder().unwrap())
    };

    let error = refused(builder(false));
    assert!(matches!(&error, BuildError::NoQuorum { nodes, .. } if nodes.len() == 2), "{error}");
    let locks = block_on(builder(true).build()).unwrap();
    assert!(block_on(locks.lock("a").try_acquire()).is_err());

    fleet.server(0).restart().unwrap();
    assert!(block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap().is_valid());
}

#[test]
fn wrong_password_names_the_node_but_not_the_password() {
    let fleet = RedisFleet::start(2).unwrap();
    let guarded = RedisServer::options().arg("--requirepass", "the-right-one").start().unwrap();
    let wrong = format!("redis://:a-wrong-one@{}", guarded.address());
    let nameless = format!("redis://{}", guarded.address());

    for url in [wrong, nameless] {
        let error = refused(urls([&fleet.server(0).url(), &url]));
        let texts = [error.to_string(), format!("{error:?}")];
        let BuildError::Misconfigured { nodes } = error else { panic!("{error}") };
        assert_eq!(nodes.len(), 1, "the others are in order");
        assert_eq!(*nodes[0].node, *guarded.address());
        assert_eq!(nodes[0].kind, NodeErrorKind::Denied, "{}", nodes[0]);
        for text in texts {
            assert!(text.contains(&guarded.address()), "{text}");
            assert!(!text.contains("a-wrong-one") && !text.contains("the-right-one"), "{text}");
        }
    }

    let right = format!("redis://:the-right-one@{}", guarded.address());
    let locks = block_on(urls([&fleet.server(0).url(), &fleet.server(1).url(), &right]).build()).unwrap();
    assert!(!format!("{locks:?}").contains("the-right-one"));
}

/// While a connection is idle, Redis shrinks its reply buffer. The errors for the handshake then
/// exceed the limit for unauthenticated clients, so Redis drops the connection without a reply.
#[test]
fn refused_login_is_reported_after_a_slow_connect() {
    let server = RedisServer::options().arg("--requirepass", "the-right-one").start().unwrap();
    let network = Network::start_for(Protocol::Bytes, &[server.address()], 1).unwrap();
    let idle = Duration::from_millis(500);
    network.proxy(0, 0).delay(Some(idle..idle), 0);
    let relay = network.proxy(0, 0).reached_at();

    for (login, reason) in [(":a-wrong-one@", "WRONGPASS"), ("", "NOAUTH")] {
        let error = refused(patient().nodes([format!("redis://{login}{relay}")]));

        assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn a_server_that_is_too_old_is_refused_by_its_version() {
    let fleet = RedisFleet::start(2).unwrap();
    let (old, info) = (HostileServer::before(fleet.server(1)), "redis_version:5.0.14\r\nrole:master\r\n");
    let info = format!("{info}run_id:{}\r\n", "0a".repeat(20));
    old.on("INFO SERVER", Treatment::Replace(format!("${}\r\n{info}\r\n", info.len()).into_bytes()));
    let error = refused(urls([&fleet.server(0).url(), &old.url()]));
    let BuildError::Misconfigured { nodes } = &error else { panic!("{error}") };
    assert_eq!((nodes.len(), nodes[0].kind), (1, NodeErrorKind::Unsupported), "{error}");
    let text = error.to_string();
    assert!(text.contains("5.0.14") && text.contains("6.0"), "{text}");
}

#[test]
fn a_replica_gives_no_vote() {
    let fleet = RedisFleet::start(1).unwrap();
    let master = fleet.server(0);
    let port = master.port().to_string();
    let replica = RedisServer::options().args(["--replicaof", "127.0.0.1", &port]).start().unwrap();
    // With a replica as one of two nodes there is no quorum.
    let error = refused(urls([&master.url(), &replica.url()]));
    let BuildError::NoQuorum { nodes, .. } = &error else { panic!("{error}") };
    assert_eq!((&*nodes[0].node, nodes[0].kind), (&*replica.address(), NodeErrorKind::ReadOnly), "{error}");
    let text = error.to_string();
    assert!(text.contains("replica") && text.contains(&master.address()), "{text}");
    // Promoted, it is a node like any other.
    replica.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    let locks = block_on(urls([&master.url(), &replica.url()]).build()).unwrap();
    block_on(block_on(locks.lock("a").acquire()).unwrap().release()).unwrap();
}
