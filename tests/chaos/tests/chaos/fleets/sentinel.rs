//! A master behind sentinels, as a client sees it through its proxy.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use redlock_chaos::fleet::{self, Action, Fleet, SentinelFleet, ask};
use redlock_testkit::network::Direction;
use redlock_testkit::support::{LIMIT, eventually};

fn send(address: &str, command: &[&str]) -> Option<String> {
    ask(&format!("redis://{address}"), command, LIMIT).unwrap().into_string()
}

fn master(sentinel: &str) -> String {
    let command = ["SENTINEL", "get-master-addr-by-name", "mymaster"];
    let address: Vec<String> =
        ask(&format!("redis://{sentinel}"), &command, LIMIT).unwrap().convert().unwrap();
    address.join(":")
}

#[test]
#[ignore = "second tier: needs real time"]
fn failover_loses_writes_and_keeps_clients_behind_proxies() {
    let fleet = SentinelFleet::start(1).unwrap();
    // No server listens on this loopback address, so each address with it is a proxy's.
    let network = fleet::start_proxies(&fleet, Ipv4Addr::new(127, 0, 0, 2), 2).unwrap();
    let sentinels = network.reached_at(0);
    let old = master(&sentinels[0]);
    assert_ne!(old, master(&network.reached_at(1)[0]), "each client has its own proxy");
    let mut events = TcpStream::connect(&sentinels[1]).unwrap();
    events.set_read_timeout(Some(LIMIT)).unwrap();
    events.write_all(b"SUBSCRIBE +switch-master\r\n").unwrap();
    let mut events = BufReader::new(events).lines().map(Result::unwrap);
    events.find(|line| line == ":1").unwrap();

    send(&old, &["SET", "copied", "1"]);
    eventually("both replicas have the key", || {
        let servers = fleet.sentinels().unwrap().servers;
        let has_key = |server| ask(&format!("redis://{server}"), &["GET", "copied"], LIMIT);
        servers.into_iter().all(|server| has_key(server).is_ok_and(|value| !value.is_null()))
    });
    fleet.act(0, Action::Lag).unwrap();
    send(&old, &["SET", "lost", "1"]);
    fleet.act(0, Action::Promote).unwrap();

    let new = master(&sentinels[2]);
    assert!(new != old && new.starts_with("127.0.0.2:"), "{new}");
    let event = events.find(|line| line.starts_with("mymaster")).unwrap();
    assert!(event.starts_with(&format!("mymaster {old} 127.0.0.2 ").replace(':', " ")), "{event}");
    assert!(send(&old, &["INFO", "replication"]).unwrap().contains("role:slave"));
    assert_eq!(fleet.lock_keys(0, "").unwrap(), ["copied"]);

    // The promoted server was started as a replica.
    fleet.act(0, Action::Kill).and_then(|()| fleet.act(0, Action::Start)).unwrap();
    assert_eq!(send(&new, &["SET", "written", "1"]).as_deref(), Some("OK"));

    network.proxy(0, 0).cut(Direction::Both);
    for address in [&new, &sentinels[0]] {
        assert!(ask(&format!("redis://{address}"), &["PING"], Duration::from_millis(200)).is_err());
    }
    let url = format!("redis://{}", fleet::direct_addresses(&fleet)[0]);
    assert!(fleet::open(&url, 1).unwrap_err().to_string().contains("--fleet sentinel"));
}

#[test]
#[ignore = "second tier: needs real time"]
fn switchover_leaves_the_old_master_writable_for_a_while() {
    let fleet = SentinelFleet::start(1).unwrap();
    let (sentinel, old) = (fleet::direct_addresses(&fleet).remove(0), fleet.addresses().remove(0));
    send(&old, &["SET", "copied", "1"]);
    std::thread::scope(|scope| {
        scope.spawn(|| fleet.act(0, Action::SwitchOver).unwrap());
        eventually("the sentinel names another master", || master(&sentinel) != old);
        assert_eq!(send(&old, &["SET", "lost", "1"]).as_deref(), Some("OK"));
    });
    assert!(send(&old, &["INFO", "replication"]).unwrap().contains("role:slave"));
    assert_eq!(fleet.lock_keys(0, "").unwrap(), ["copied"]);
}
