//! Sentinels or a Cluster announce an address at which the client finds another server, and the
//! harmless situations that look like that.

use redlock_testkit::support::balancer;

use super::*;

fn node_id(member: &RedisServer) -> String {
    member.command(&["CLUSTER", "MYID"]).unwrap().text().unwrap().to_owned()
}

fn sentinels(group: &RedisSentinels) -> impl Iterator<Item = &RedisServer> {
    (0..3).map(|index| group.sentinel(index))
}

fn reports(sentinel: &RedisServer, run_id: &str) -> bool {
    sentinel.command(&["SENTINEL", "MASTER", "mymaster"]).unwrap().texts().iter().any(|value| value == run_id)
}

/// Returns a group whose sentinels all know their master's run id, and that id.
fn identified_group() -> (RedisSentinels, String) {
    let group = slow_sentinels();
    let id = run_id(group.server(0));
    eventually("the sentinels know the id", || sentinels(&group).all(|sentinel| reports(sentinel, &id)));
    (group, id)
}

/// Stops the sentinels from reading their master's id again.
fn freeze_ids(group: &RedisSentinels) {
    tell_sentinels(group, "SENTINEL SET mymaster rename-command INFO ECHO");
}

/// Lets new connections to the master's address reach `stranger`. The sentinels stay connected to
/// the master.
fn take_address(master: &RedisServer, stranger: &RedisServer) {
    let port = master.port().to_string();
    master.command(&["CONFIG", "SET", "port", "0"]).unwrap();
    stranger.command(&["CONFIG", "SET", "port", &port]).unwrap();
}

#[track_caller]
fn assert_names(error: &NodeError, words: [&str; 3]) {
    assert_eq!(error.kind, NodeErrorKind::Foreign, "{error}");
    for word in words {
        assert!(error.detail.contains(word), "{word}: {error}");
    }
}

#[test]
fn stranger_at_the_sentinels_address_is_refused() {
    let (group, master_id) = identified_group();
    poll_often(&group);
    let stranger = RedisServer::start().unwrap();
    let stranger_id = run_id(&stranger);
    take_address(group.server(0), &stranger);

    // The stranger is so young that it looks like the restarted master, until the sentinels read
    // the id again.
    let running = start(by_sentinels(&group));
    let refusal = || block_on(Arc::clone(&running).probe()).err();
    eventually("the running client refuses it", || refusal().is_some_and(|error| !error.kind.is_transient()));
    assert!(!is_granted(&acquire(&running, "job", 1)));

    assert_names(&refusal().unwrap(), [&master_id, &stranger_id, "sentinel monitor"]);

    // To a new client, a proxy may just have switched servers, so it tries again.
    let first_refusal = probe(by_sentinels(&group)).unwrap_err();
    assert_eq!(first_refusal.kind, NodeErrorKind::NotReady, "{first_refusal}");
    assert_eq!(first_refusal.detail, refusal().unwrap().detail);

    // The refusal outlasts the evidence.
    tell_sentinels(&group, "ACL SETUSER default -sentinel|master");
    eventually("the advice names the permission", || refusal().unwrap().detail.contains("+sentinel|master"));
    assert!(!is_granted(&acquire(&running, "job", 1)));

    // After a reset, the sentinels connect to this server too. The permission is not enough while
    // they cannot read its id.
    freeze_ids(&group);
    tell_sentinels(&group, "SENTINEL RESET mymaster");
    tell_sentinels(&group, "ACL SETUSER default +sentinel|master");
    let advice = refusal().unwrap().detail;
    assert!(advice.contains("can read the master's INFO"), "{advice}");

    tell_sentinels(&group, "SENTINEL SET mymaster rename-command INFO INFO");
    eventually("the confirmation lifts the refusal", || refusal().is_none());
}

#[test]
fn restarted_master_is_used_while_the_sentinels_report_its_former_id() {
    let (group, former_id) = identified_group();
    let running = connected(by_sentinels(&group));
    freeze_ids(&group);

    group.server(0).restart().unwrap();

    acquire_eventually(&connected(by_sentinels(&group)), "new", 1);
    acquire_eventually(&running, "running", 2);
    assert!(sentinels(&group).all(|sentinel| reports(sentinel, &former_id)));
}

#[test]
fn master_is_used_before_the_sentinels_have_seen_it() {
    let group = slow_sentinels();
    let master = RedisServer::start().unwrap();

    // The sentinels have no login, and the client does.
    add_locker(&master);
    let id = run_id(&master);
    master.command(&["ACL", "SETUSER", "default", "-info"]).unwrap();
    (0..3).for_each(|index| rename(&group, index, &master));

    assert!(is_granted(&acquire(&connected(by_sentinels(&group).login("locker", "pw")), "job", 1)));
    assert!(!sentinels(&group).any(|sentinel| reports(sentinel, &id)));
}

#[test]
fn master_behind_a_proxy_is_used() {
    let (group, id) = identified_group();
    let port = balancer(vec![group.server(0).address()]).port();
    for sentinel in sentinels(&group) {
        monitor(sentinel, "127.0.0.1", port);
        eventually("the sentinel knows the id", || reports(sentinel, &id));
    }

    assert!(is_granted(&acquire(&connected(by_sentinels(&group)), "job", 1)));
}

fn announce(member: &RedisServer, port: u16) {
    member.command(&["CONFIG", "SET", "cluster-announce-port", &port.to_string()]).unwrap();
    eventually("the member announces that port", || {
        member.command(&["CLUSTER", "NODES"]).unwrap().text().unwrap().contains(&format!(":{port}@"))
    });
}

#[test]
fn stranger_at_a_members_address_is_refused() {
    let cluster = RedisCluster::start(1).unwrap();
    let member = cluster.master(0);
    let standalone = RedisServer::start().unwrap();
    let other = RedisCluster::start(1).unwrap();
    let hardened = RedisServer::options().args(["--rename-command", "CLUSTER", "HIDDEN"]).start().unwrap();

    for (stranger, id) in [
        (&standalone, run_id(&standalone)),
        (&hardened, run_id(&hardened)),
        (other.master(0), node_id(other.master(0))),
    ] {
        announce(member, stranger.port());
        let node = start(of_cluster(&cluster));

        let error = block_on(Arc::clone(&node).probe()).unwrap_err();
        assert_names(&error, [&node_id(member), &id, "cluster-announce-ip"]);
        assert!(!is_granted(&acquire(&node, "job", 1)));
        assert_eq!(stranger.lock_keys().unwrap(), [""; 0]);

        // The same client recovers once the setting is corrected.
        announce(member, member.port());
        acquire_eventually(&node, &id, 1);
    }
}

#[test]
fn stranger_stays_refused_while_no_seed_replies() {
    let cluster = RedisCluster::start(1).unwrap();
    let other = RedisCluster::start(1).unwrap();
    announce(cluster.master(0), other.master(0).port());
    let node = start(of_cluster(&cluster));
    let refusal = || block_on(Arc::clone(&node).probe()).unwrap_err();
    assert_eq!(refusal().kind, NodeErrorKind::Foreign);

    cluster.master(0).command(&["ACL", "SETUSER", "default", "-cluster|slots"]).unwrap();

    eventually("a new connection is judged without the seed", || refusal().kind == NodeErrorKind::NotReady);
    assert!(!is_granted(&acquire(&node, "job", 1)));
    assert_eq!(other.master(0).lock_keys().unwrap(), [""; 0]);
}

#[test]
fn member_behind_a_proxy_is_used_even_if_it_hides_its_slots() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let proxy = balancer(vec![cluster.master(0).address()]);
    announce(cluster.master(0), proxy.port());
    cluster.master(1).command(&["ACL", "SETUSER", "default", "-cluster|slots"]).unwrap();

    let node = connected(RedisConfig::cluster([proxy.to_string()]).unwrap());

    for name in names(&cluster) {
        assert!(is_granted(&acquire(&node, &name, 1)), "{name}");
    }
}

/// Such a map can have megabytes, which is more than a vote's connection accepts.
#[test]
fn fragmented_slot_map_is_not_read_from_each_master() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let (seed, other) = (cluster.master(0), cluster.master(1));
    let id = node_id(other);
    for slot in (0..400).step_by(2) {
        for member in [other, seed] {
            member.command(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", &id]).unwrap();
        }
    }
    let names = names(&cluster);
    let config = || RedisConfig::cluster([seed.address().to_string()]).unwrap();
    other.command(&["CONFIG", "RESETSTAT"]).unwrap();

    let node = connected(config());
    for name in &names {
        assert!(is_granted(&acquire(&node, name, 1)), "{name}");
    }
    assert!(!info(other, "commandstats").contains("cmdstat_cluster"));

    // A server outside any Cluster is refused even so.
    let standalone = RedisServer::start().unwrap();
    announce(seed, standalone.port());
    assert_names(
        &probe(config()).unwrap_err(),
        [&node_id(seed), &run_id(&standalone), "cluster-announce-ip"],
    );
}

/// A real Cluster soon stops announcing the address of a member whose id has changed. So here, it
/// announces the newcomer's address for a member that stays.
#[test]
fn new_member_is_not_refused_before_it_has_met_the_others() {
    let cluster = RedisCluster::start(1).unwrap();
    let other = RedisCluster::start(1).unwrap();
    let newcomer = other.master(0);
    newcomer.command(&["CLUSTER", "DELSLOTS", "0"]).unwrap();
    announce(cluster.master(0), newcomer.port());

    assert_eq!(probe(of_cluster(&cluster)).unwrap().instance, Some(run_id(newcomer)));
}
