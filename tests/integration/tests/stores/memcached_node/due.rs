//! Services that use due's package share locks with this node: the same keys, values, commands and
//! servers.

use redlock::node::MemoryStatus;
use redlock_testkit::support::patient;

use super::*;

/// A client that sends exactly what due's does.
struct Due<'a>(&'a MemcachedServer);

const TOKEN: &str = "6ba7b810-9dad-11d1-80b4-00c04fd430c8";

impl Due<'_> {
    fn acquire(&self, key: &str) -> bool {
        ask(self.0, &format!("add {key} 0 60 36\r\n{TOKEN}")) == "STORED\r\n"
    }

    /// Renews, or releases where `exptime` is in the past.
    fn swap(&self, key: &str, exptime: i64) -> bool {
        let found = self.0.talk(&format!("gets {key}\r\n"), "END\r\n").unwrap();
        let mut lines = found.lines();
        let (Some(head), Some(value)) = (lines.next(), lines.next()) else { return false };
        let Some(cas) = head.split(' ').nth(4).filter(|_| value == TOKEN) else { return false };
        ask(self.0, &format!("cas {key} 0 {exptime} 36 {cas}\r\n{TOKEN}")) == "STORED\r\n"
    }
}

#[test]
fn locks_of_due_and_ours_exclude_each_other() {
    let server = MemcachedServer::start().unwrap();
    let (node, due) = (probe(config(&server).prefix("due:lock")).unwrap(), Due(&server));

    assert!(due.acquire("due:lock:a"));
    refusal(acquire(&node, "a", 1, 60_000), RefusalReason::Held);
    refusal(extend(&node, "a", 1, 60_000), RefusalReason::Held);
    assert!(!release(&node, "a", 1).unwrap().was_held);
    assert!(due.swap("due:lock:a", 60), "it renews its lock");
    refusal(acquire(&node, "a", 1, 60_000), RefusalReason::Held);
    assert!(due.swap("due:lock:a", -1), "it releases its lock");

    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    assert!(!due.acquire("due:lock:a"));
    assert!(!due.swap("due:lock:a", 60) && !due.swap("due:lock:a", -1));
    assert!(is_granted(&extend(&node, "a", 1, 90_000)));
    assert!(left(&server, "due:lock:a").unwrap() > 66);
    assert!(release(&node, "a", 1).unwrap().was_held);
    assert!(due.acquire("due:lock:a"));

    // No other key is written, because due knows no marker.
    for key in ["#redlock:marker", "#redlock:id", "#redlock:top"] {
        assert_eq!(left(&server, key), None, "{key}");
    }
}

/// CRC-32 (IEEE) from its definition.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc, &byte| {
        (0..8).fold(crc ^ u32::from(byte), |crc, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1)))
    })
}

#[test]
fn several_servers_share_locks_as_due_shares_them() {
    assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
    let servers = [(); 3].map(|()| MemcachedServer::start().unwrap());
    let addresses = servers.iter().map(MemcachedServer::address);
    let config =
        MemcachedConfig::sharded(addresses).unwrap().prefix("due:lock").connect_timeout(CONNECT_TIMEOUT);
    let node = probe(config).unwrap();
    let identity = block_on(Arc::clone(&node).probe()).unwrap();
    assert!(identity.version.is_some() && identity.instance.is_none());
    assert_eq!((node.memory_status(), node.incarnation()), (MemoryStatus::Unguarded, None));
    let mut used = [0; 3];
    for n in 0..24 {
        let (lock, key) = (format!("lock-{n}"), format!("due:lock:lock-{n}"));
        let index = crc32(key.as_bytes()) as usize % servers.len();
        used[index] += 1;
        let due = Due(&servers[index]);
        if n % 2 == 0 {
            assert!(due.acquire(&key));
            refusal(acquire(&node, &lock, 1, 60_000), RefusalReason::Held);
        } else {
            assert!(is_granted(&acquire(&node, &lock, 1, 60_000)));
            assert!(!due.acquire(&key));
        }
    }
    assert!(used.iter().all(|&used| used > 0), "{used:?}");

    // One dead server makes the node unhealthy, although the other servers still work.
    servers[0].kill();
    eventually("it says so", || block_on(Arc::clone(&node).probe()).is_err());
    let lock = (0..)
        .map(|n| format!("other-{n}"))
        .find(|lock| crc32(format!("due:lock:{lock}").as_bytes()) % 3 == 1);
    assert!(is_granted(&acquire(&node, &lock.unwrap(), 1, 60_000)));
}

#[test]
fn one_address_is_one_server_with_a_guard() {
    let config = MemcachedConfig::sharded(["a.test:11211"]).unwrap();
    assert_eq!(config, MemcachedConfig::from_url("memcached://a.test:11211").unwrap());
    assert!(!config.is_sharded());
}

#[test]
fn restarted_server_votes_while_another_is_down() {
    let servers = [(); 2].map(|()| MemcachedServer::start().unwrap());
    let config = MemcachedConfig::sharded(servers.iter().map(MemcachedServer::address)).unwrap();
    let node = probe(config.prefix("due:lock").connect_timeout(CONNECT_TIMEOUT)).unwrap();
    let locks = block_on(patient().node(node).restart_guard(false).build()).unwrap();
    servers[0].kill();
    servers[1].restart().unwrap();
    let mut names = (0..)
        .map(|n| format!("lock-{n}"))
        .filter(|lock| crc32(format!("due:lock:{lock}").as_bytes()) % 2 == 1);
    eventually("it votes", || {
        matches!(block_on(locks.lock(names.next().unwrap()).try_acquire()), Ok(Some(_)))
    });
}
