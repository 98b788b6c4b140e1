//! Sentinels that do not answer, or do not know the master.

use redlock::BuildError;

use super::*;

#[test]
fn new_client_needs_one_sentinel_that_answers() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let node = connected(by_sentinels(&sentinels));
    sentinels.sentinel(0).kill();
    sentinels.sentinel(1).pause().unwrap();
    assert!(is_granted(&acquire(&connected(by_sentinels(&sentinels)), "first", 1)));

    (1..3).for_each(|index| sentinels.sentinel(index).kill());
    let error = probe(by_sentinels(&sentinels)).unwrap_err();
    assert_eq!((error.kind, error.effect), (NodeErrorKind::Unreachable, Effect::None), "{error}");
    let text = error.to_string();
    assert!(text.contains("no sentinel has named the master `mymaster`"), "{text}");
    for address in sentinels.sentinel_addresses() {
        assert!(text.contains(&format!("{address}: connection refused")), "{text}");
    }
    assert!(is_granted(&acquire(&node, "a", 1)), "who is connected needs no sentinel");
    let late = start(by_sentinels(&sentinels));
    assert!(block_on(Arc::clone(&late).probe()).is_err());
    sentinels.sentinel(2).restart().unwrap();
    eventually("it is connected", || is_granted(&acquire(&late, "b", 1)));
}

#[test]
#[ignore = "second tier: needs real time"]
fn idle_client_watches_the_replicas_while_the_sentinels_hang() {
    let group = slow_sentinels();
    let config = by_sentinels(&group).connect_timeout(LONG);
    let node = RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();
    (0..3).for_each(|index| group.sentinel(index).pause().unwrap());

    let calls = || {
        let stats = info(group.server(0), "commandstats");
        let (_, rest) = stats.split_once("cmdstat_info:calls=").unwrap();
        rest.split(',').next().unwrap().parse::<u64>().unwrap()
    };
    let before = calls();

    // Each reading counts as a call too.
    let mut readings = 0;
    eventually("the client keeps asking the master", || {
        readings += 1;
        calls() >= before + readings + 3
    });
}

#[test]
fn wrong_master_or_sentinel_is_refused() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());

    a_master_that_no_sentinel_knows_is_a_wrong_setting(&sentinels);
    a_server_that_is_no_sentinel_is_named(&sentinels);
    a_replica_that_is_named_as_the_master_is_not_used(&sentinels);
}

fn a_master_that_no_sentinel_knows_is_a_wrong_setting(sentinels: &RedisSentinels) {
    let config = RedisConfig::sentinel("other", sentinels.sentinel_addresses()).unwrap();
    let error = block_on(patient().redis(config).build()).unwrap_err();
    assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("no sentinel knows a master called `other`"), "{text}");
    assert!(text.contains("`sentinel monitor`"), "{text}");
}

fn a_server_that_is_no_sentinel_is_named(sentinels: &RedisSentinels) {
    let server = sentinels.server(0).address();
    let error = probe(RedisConfig::sentinel("mymaster", [&server]).unwrap()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported, "{error}");
    assert!(error.to_string().contains(&format!("{server}: the server refused SENTINEL")), "{error}");
    let error = probe(RedisConfig::from_url(&sentinels.sentinel(0).url()).unwrap()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported, "and a sentinel is no master: {error}");
}

fn a_replica_that_is_named_as_the_master_is_not_used(sentinels: &RedisSentinels) {
    (0..3).for_each(|index| rename(sentinels, index, sentinels.server(1)));
    let error = probe(by_sentinels(sentinels)).unwrap_err();
    // A sentinel names the real master again once it has read the replica's role.
    assert_eq!(error.kind, NodeErrorKind::ReadOnly, "{error}");
    assert!(error.to_string().contains(&sentinels.server(1).address()), "{error}");
}
