//! A list that lacks some of the sentinels, or names one twice.

use redlock_testkit::support::{Certificates, balancer};

use super::*;

fn by_first(group: &RedisSentinels) -> RedisConfig {
    by_addresses(&group.sentinel_addresses()[..1])
}

fn set_permissions(group: &RedisSentinels, rules: &[&str]) {
    for index in 0..3 {
        group.sentinel(index).command(&[&["ACL", "SETUSER", "default"], rules].concat()).unwrap();
    }
}

fn doctor(config: RedisConfig) -> String {
    diagnose(&patient().redis(config).ttl(LONG).max_ttl(LONG)).to_string()
}

/// Tells a sentinel of another one, which does not exist.
fn announce(sentinel: &RedisServer, master: &RedisServer, address: &str, id: char) {
    let id = id.to_string().repeat(40);
    let hello = format!("{},{id},0,mymaster,127.0.0.1,{},0", address.replace(':', ","), master.port());
    sentinel.command(&["PUBLISH", "__sentinel__:hello", &hello]).unwrap();
}

#[test]
fn one_sentinel_is_no_majority_under_any_number_of_addresses() {
    let group = slow_sentinels();
    let first = group.sentinel(0).address();
    let twice = by_addresses(&[balancer(vec![first.clone()]).to_string(), first]);
    let clients = [by_first(&group), twice].map(guarded);

    kill_replicas(&group, 1);
    clients.iter().for_each(assert_grants_and_renews);

    group.sentinel(1).kill();
    group.sentinel(2).kill();
    for locks in &clients {
        assert_lacks_proof(locks);
    }
}

#[test]
fn sentinel_that_has_lost_its_state_confirms_no_master() {
    let group = slow_sentinels();
    drop(guarded(by_sentinels(&group)));
    (1..3).for_each(|index| group.sentinel(index).kill());
    kill_replicas(&group, 2);
    rename(&group, 0, group.server(0));

    let connect = |config| block_on(patient().redis(config).ttl(LONG).max_ttl(LONG).build()).unwrap();
    let error = std::thread::scope(|scope| {
        scope.spawn(|| assert_lacks_proof(&connect(by_sentinels(&group).prefix("other"))));
        assert_lacks_proof(&connect(by_first(&group)))
    });

    // A sentinel that is meant to be alone works once it has followed the advice.
    let advice = error.split('`').find(|code| code.starts_with("SENTINEL SET")).unwrap();
    group.sentinel(0).command(&Vec::from_iter(advice.split(' '))).unwrap();
    assert_grants_and_renews(&connect(by_first(&group)));
}

#[test]
fn unlisted_sentinel_stands_in_for_a_listed_one() {
    let group = slow_sentinels();
    group.sentinel(1).kill();
    kill_replicas(&group, 1);

    assert_grants_and_renews(&guarded(by_addresses(&group.sentinel_addresses()[..2])));
}

#[test]
fn unlisted_sentinels_do_not_stand_in_for_the_whole_list() {
    let group = slow_sentinels();
    let locks = guarded(by_first(&group));
    kill_replicas(&group, 1);
    assert_grants_and_renews(&locks);

    group.sentinel(0).kill();
    assert_lacks_proof(&locks);
}

#[test]
fn new_client_does_not_wait_for_silent_unlisted_sentinels() {
    // A query to a sentinel may take four times as long.
    const TIMEOUT: Duration = Duration::from_secs(10);
    let group = slow_sentinels();
    (1..3).for_each(|index| group.sentinel(index).pause().unwrap());

    let started = std::time::Instant::now();
    let builder = patient().redis(by_first(&group)).ttl(LONG).node_timeout(TIMEOUT).restart_guard(false);
    let locks = block_on(builder.build()).unwrap();
    drop(block_on(locks.lock("job").wait_at_most(LIMIT).acquire()).unwrap());
    assert!(started.elapsed() < 2 * TIMEOUT);
}

#[test]
fn unlisted_sentinels_lead_to_the_successor() {
    for is_listed_one_dead in [false, true] {
        let group = slow_sentinels();
        let node = connected(by_first(&group));
        let new = group.server(1);

        // The listed sentinel misses the failover, because no other one can publish it.
        tell_sentinels(&group, "SENTINEL SET mymaster rename-command PUBLISH ECHO");
        let id = group.sentinel(0).command(&["SENTINEL", "MYID"]).unwrap();
        if is_listed_one_dead {
            group.sentinel(0).kill();
        }
        group.server(0).kill();
        new.promote().unwrap();
        let address = group.sentinel(0).address();
        let hello = format!(
            "{},{},1,mymaster,127.0.0.1,{},1",
            address.replace(':', ","),
            id.text().unwrap(),
            new.port()
        );
        for index in 1..3 {
            group.sentinel(index).command(&["PUBLISH", "__sentinel__:hello", &hello]).unwrap();
        }

        acquire_eventually(&node, "a", 1);
        assert_eq!(new.lock_keys().unwrap(), ["redlock:a"]);
    }
}

#[test]
fn complete_list_needs_no_announced_address_and_no_further_permission() {
    let group = slow_sentinels();
    set_permissions(&group, &["-sentinel|sentinels", "-sentinel|myid"]);
    let addresses = group.sentinel_addresses().into_iter().map(|address| balancer(vec![address]).to_string());
    let config = by_addresses(&addresses.collect::<Vec<_>>());

    kill_replicas(&group, 1);
    assert_grants_and_renews(&guarded(config.clone()));
    assert!(!doctor(config).contains("sentinels apart"));
    assert!(info(group.sentinel(0), "stats").contains("total_error_replies:0\r"));
}

#[test]
fn short_list_without_the_permissions_is_refused_until_the_advice_is_followed() {
    let group = slow_sentinels();
    drop(guarded(by_sentinels(&group)));
    set_permissions(&group, &["-sentinel|sentinels", "-sentinel|myid"]);
    kill_replicas(&group, 1);

    let locks = block_on(patient().redis(by_first(&group)).ttl(LONG).max_ttl(LONG).build()).unwrap();
    let error = assert_lacks_proof(&locks);
    assert!(doctor(by_first(&group)).contains("only 1 of the 3 sentinels apart"));

    let advised: Vec<_> = error.split(' ').filter(|word| word.starts_with('+')).collect();
    set_permissions(&group, &advised);
    assert_grants_and_renews(&locks);
    assert!(!doctor(by_first(&group)).contains("sentinels apart"));
}

#[test]
#[ignore = "second tier: waits for several node timeouts"]
fn sentinels_that_are_gone_count_until_a_reset() {
    let group = slow_sentinels();
    let master = group.server(0);
    let add_gone = |id| announce(group.sentinel(0), master, &nobody(), id);

    // Three of five are still a majority.
    ['a', 'b'].into_iter().for_each(add_gone);
    kill_replicas(&group, 1);
    let locks = guarded(by_sentinels(&group));
    assert_grants_and_renews(&locks);
    assert!(doctor(by_sentinels(&group)).contains("only 3 of the 5 sentinels apart"));

    ['c', 'd'].into_iter().for_each(add_gone);
    eventually("the client has heard of seven", || block_on(locks.lock("job").try_acquire()).is_err());
    assert!(assert_lacks_proof(&locks).contains("SENTINEL RESET"));

    group.sentinel(0).command(&["SENTINEL", "RESET", "mymaster"]).unwrap();
    assert_grants_and_renews(&locks);
}

#[test]
fn stranger_at_an_announced_address_does_not_count() {
    let group = slow_sentinels();
    let locks = guarded(by_first(&group));
    let strangers = slow_sentinels();
    let stranger = strangers.sentinel(0);
    monitor(stranger, "127.0.0.1", group.server(0).port());
    stranger.command(&["SENTINEL", "SET", "mymaster", "rename-command", "PUBLISH", "ECHO"]).unwrap();

    let address = balancer(vec![stranger.address()]).to_string();
    announce(group.sentinel(0), group.server(0), &address, 'a');
    kill_replicas(&group, 1);
    group.sentinel(1).kill();
    group.sentinel(2).kill();

    let before = queries(stranger);
    assert_lacks_proof(&locks);
    assert!(queries(stranger) > before + 1);
}

#[test]
fn unlisted_sentinels_get_the_password() {
    let group = steady_sentinels(RedisSentinels::start_with_passwords(None, Some("w4tcher")).unwrap());
    assert_grants_and_renews(&guarded(by_first(&group).sentinel_password("w4tcher")));
}

/// Sentinels announce IP addresses, which this certificate does not contain.
#[test]
fn certificate_of_an_unlisted_sentinel_may_name_a_listed_host() {
    let files = Certificates::for_server("localhost");
    let group = steady_sentinels(RedisSentinels::start_with_tls(files.server(false)).unwrap());
    let name = group.sentinel_tls_addresses()[0].replace("127.0.0.1", "localhost");

    assert_grants_and_renews(&guarded(by_addresses(&[name]).tls(files.trusting())));
}

#[test]
fn master_may_have_any_name() {
    const NAME: &str = "orders+shard:1/east@eu 2";
    let group = slow_sentinels();
    let port = group.server(0).port().to_string();
    for index in 0..3 {
        group.sentinel(index).command(&["SENTINEL", "MONITOR", NAME, "127.0.0.1", &port, "2"]).unwrap();
    }

    assert_grants_and_renews(&guarded(RedisConfig::sentinel(NAME, group.sentinel_addresses()).unwrap()));
}
