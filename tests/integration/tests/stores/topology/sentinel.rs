//! A master behind sentinels, and its failover.

use std::sync::Mutex;

use redlock_testkit::hostile::{HostileServer, Treatment};
use redlock_testkit::support::poll;

use super::refused::configured;
use super::*;

#[test]
fn quorum_can_mix_cluster_and_sentinel_nodes() {
    let (sentinels, cluster) =
        (steady_sentinels(RedisSentinels::start().unwrap()), steady_cluster(RedisCluster::start(3).unwrap()));
    let other = RedisServer::start().unwrap();
    let builder = patient().restart_guard(false).redis(by_sentinels(&sentinels));
    let locks = block_on(builder.redis(of_cluster(&cluster)).nodes([other.url()]).init()).unwrap();
    let address = format!("sentinel:mymaster@{}", sentinels.sentinel_addresses().join(","));
    assert_eq!(locks.nodes()[0].address(), address);

    for (home, lock) in names(&cluster).iter().enumerate() {
        let guard = block_on(locks.lock(lock).acquire()).unwrap();
        let keepers = [sentinels.server(0), cluster.master(home), &other];
        eventually("all have granted", || {
            keepers.iter().all(|server| server.lock_keys().unwrap() == [format!("redlock:{lock}")])
        });
        block_on(guard.extend()).unwrap();
        block_on(guard.release()).unwrap();

        let read = || block_on(locks.lock(lock).shared().acquire()).unwrap();
        let readers = [read(), read()];
        eventually("all have both readers", || {
            let has_both = |node| look(node, lock).readers.len() == 2;
            readers.iter().all(|reader| block_on(reader.extend()).is_ok())
                && locks.nodes().iter().all(has_both)
        });
        drop(readers);
        eventually("no key is left", || keepers.iter().all(|server| server.lock_keys().unwrap().is_empty()));
    }
}

#[test]
#[ignore = "second tier: needs real time, because a stall suspends the sentinels"]
fn failover_finds_the_new_master_process() {
    let sentinels = RedisSentinels::start().unwrap();
    let node = connected(by_sentinels(&sentinels));
    let before = block_on(Arc::clone(&node).probe()).unwrap();
    assert!(is_granted(&acquire(&node, "a", 1)));

    sentinels.server(0).kill();
    let error = poll(LIMIT, || acquire(&node, "b", 1), Result::is_err).unwrap_err();
    assert!(matches!(error.kind, NodeErrorKind::Unreachable | NodeErrorKind::Disconnected), "{error}");

    acquire_eventually(&node, "c", 1);
    let master = sentinels.master().unwrap();
    assert_ne!(master.address(), sentinels.server(0).address());
    assert!(master.lock_keys().unwrap().contains(&"redlock:c".to_owned()));
    assert_ne!(block_on(Arc::clone(&node).probe()).unwrap().instance, before.instance);

    assert!(release(&node, "c", 1).unwrap().was_held);
    for released in ["a", "b"] {
        release(&node, released, 1).unwrap();
    }
    assert!(master.lock_keys().unwrap().is_empty());
}

#[test]
fn demoted_master_refuses_and_its_successor_is_found() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let node = connected(by_sentinels(&sentinels));
    assert!(is_granted(&acquire(&node, "a", 1)));

    // As a failover does, but without closing the connection.
    let (old, new) = (sentinels.server(0), sentinels.server(1));
    new.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    old.command(&["REPLICAOF", "127.0.0.1", &new.port().to_string()]).unwrap();

    let error = acquire(&node, "b", 1).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::ReadOnly, "{error}");
    eventually("the connection is given up", || {
        let error = acquire(&node, "b", 1).unwrap_err();
        error.kind == NodeErrorKind::Unreachable && error.to_string().contains(&old.address())
    });

    (0..3).for_each(|index| rename(&sentinels, index, new));
    acquire_eventually(&node, "c", 1);
    assert!(new.lock_keys().unwrap().contains(&"redlock:c".to_owned()));
}

#[test]
fn idle_connection_closes_when_the_master_changes() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let node = connected(by_sentinels(&sentinels));
    let other = RedisServer::start().unwrap();
    (0..3).for_each(|index| rename(&sentinels, index, &other));
    // The former master still replies, so only the sentinels reveal the change.
    eventually("its successor is used", || {
        let _ = acquire(&node, "a", 1);
        other.lock_keys().unwrap() == ["redlock:a"]
    });
    assert!(is_granted(&extend(&node, "a", 1, 300_000)));
}

#[test]
fn repeated_query_logs_in_once() {
    let sentinel = RedisServer::options().arg("--requirepass", "pw").start().unwrap();
    let (proxy, requests) = (HostileServer::before(&sentinel), Arc::new(Mutex::new(Vec::new())));
    let seen = Arc::clone(&requests);
    proxy.behave(move |request| {
        seen.lock().unwrap().push(request[0].clone());
        // It knows no master, so the node keeps asking.
        if request[0] == "SENTINEL" { Treatment::Replace(b"*-1\r\n".into()) } else { Treatment::Pass }
    });
    let address = proxy.url().rsplit(['@', '/']).next().unwrap().to_owned();
    let _node = start(RedisConfig::sentinel("master", [address]).unwrap().sentinel_password("pw"));
    eventually("one login follows a query, and serves the next", || {
        let mut requests = requests.lock().unwrap().clone();
        requests.retain(|command| ["AUTH", "SENTINEL"].contains(&command.as_str()));
        requests.windows(3).any(|commands| commands == ["SENTINEL", "AUTH", "SENTINEL"])
    });
}

#[test]
fn servers_and_sentinels_may_each_have_a_password() {
    let sentinels =
        steady_sentinels(RedisSentinels::start_with_passwords(Some("mast3r"), Some("w4tcher")).unwrap());
    let config = |master: &str, sentinel: &str| {
        let config = RedisConfig::sentinel("mymaster", sentinels.sentinel_addresses()).unwrap();
        config.password(master).sentinel_password(sentinel)
    };

    assert!(is_granted(&acquire(&connected(config("mast3r", "w4tcher")), "a", 1)));

    let table = format!(
        "[lock.redis]\naddrs = {:?}\nprefix = 'a'\nrestartGuard = false\n\
         masterName = 'mymaster'\npassword = 'mast3r'\nsentinelPassword = 'w4tcher'\ndb = 3",
        sentinels.sentinel_addresses()
    );
    let guard = block_on(configured(&table).unwrap().lock("a").acquire()).unwrap();
    assert!(info(sentinels.server(0), "keyspace").contains("db3:keys="));
    block_on(guard.release()).unwrap();

    let master = sentinels.server(0).address();
    for (config, culprit) in [
        (config("wr0ng", "w4tcher"), format!("master {master}: ")),
        (config("mast3r", "wr0ng"), format!("{}: ", sentinels.sentinel(1).address())),
        (by_sentinels(&sentinels).password("mast3r"), format!("{}: ", sentinels.sentinel(1).address())),
    ] {
        let error = probe(config).unwrap_err();
        assert_eq!(error.kind, NodeErrorKind::Denied, "{error}");
        let text = error.to_string();
        assert!(text.contains(&culprit), "{text}");
        assert!(!["mast3r", "w4tcher", "wr0ng"].iter().any(|secret| text.contains(secret)), "{text}");
    }
}

#[test]
fn only_a_replicated_lock_outlives_its_master() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let successor = sentinels.server(1);
    let [holder, other] = [(); 2].map(|()| locks(by_sentinels(&sentinels)));
    let [kept, lost] = ["kept", "lost"].map(|name| block_on(holder.lock(name).acquire()).unwrap());
    eventually("both are replicated", || successor.lock_keys().unwrap().len() == 2);

    // Imitate a lock that was not replicated before the master died.
    successor.command(&["CONFIG", "SET", "replica-read-only", "no"]).unwrap();
    successor.command(&["DEL", "redlock:lost"]).unwrap();
    sentinels.server(0).kill();
    successor.promote().unwrap();
    (0..3).for_each(|index| rename(&sentinels, index, successor));

    let next = block_on(other.lock("lost").acquire()).unwrap();
    assert!(next.fencing_token().unwrap() > lost.fencing_token().unwrap(), "the resource can tell");
    eventually("the holder is told", || block_on(lost.extend()).is_err() && !lost.is_valid());

    eventually("the successor extends the other lock", || block_on(kept.extend()).is_ok());
    assert!(kept.is_valid());
    assert!(block_on(holder.lock("kept").try_acquire()).unwrap().is_none());
    block_on(kept.release()).unwrap();
    eventually("its key is gone", || successor.lock_keys().unwrap() == ["redlock:lost"]);
}
