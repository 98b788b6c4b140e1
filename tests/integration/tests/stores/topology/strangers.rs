//! Silent servers, and limits on repeated queries.

use std::io::Read as _;
use std::net::TcpListener;
use std::time::Instant;

use redlock_testkit::support::LIMIT;

use super::*;

/// A Sentinel configuration, which asks for the master, and a Cluster one, which asks for the
/// slots.
const KINDS: [fn(&str) -> RedisConfig; 2] = [
    |address| RedisConfig::sentinel("mymaster", [address]).unwrap(),
    |address| RedisConfig::cluster([address]).unwrap(),
];

#[test]
fn silent_server_times_out_and_a_drop_disconnects() {
    for config in KINDS {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let hasty = patient()
            .restart_guard(false)
            .connect_timeout(Duration::from_millis(300))
            .redis(config(&address));
        let error = block_on(block_on(hasty.look()).unwrap().remove(0).probe()).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Unreachable, "{error}");
        assert!(error.to_string().contains(&format!("{address}: no reply within 300ms")), "{error}");

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = start(config(&listener.local_addr().unwrap().to_string()));
        let (mut stream, _) = listener.accept().unwrap();
        drop(node);
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        assert!(stream.read_to_end(&mut Vec::new()).is_ok(), "the end of the connection is seen");
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn slot_refreshes_are_rate_limited() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let node = connected(of_cluster(&cluster));
    let lock = &names(&cluster)[0];
    cluster.master(0).kill();
    let all_looks = || slot_queries(cluster.master(1)) + slot_queries(cluster.master(2));
    let before = all_looks();
    let started = Instant::now();
    let mut failed = 0;
    while failed < 200 || started.elapsed() < Duration::from_secs(1) {
        assert!(acquire(&node, lock, 1).is_err());
        failed += 1;
    }
    eventually("it is looked at", || all_looks() > before);
    let looked = all_looks() - before;
    let most = u64::try_from(started.elapsed().as_millis() / 50).unwrap() + 2;
    assert!(looked <= most, "{looked} looks for {failed} requests, at most {most} expected");
}
