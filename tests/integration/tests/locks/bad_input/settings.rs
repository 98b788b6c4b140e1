//! Settings that are wrong whatever the servers say.

use std::fmt::Debug;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::etcd::EtcdConfig;
use redlock::backend::file::FileConfig;
use redlock::backend::memcached::MemcachedConfig;
use redlock::backend::redis::RedisConfig;
use redlock::backend::zookeeper::ZooKeeperConfig;
use redlock::config::Config;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{AcquireError, BuildError, InvalidName, LocksBuilder};
use redlock_testkit::resolver::Resolver;
use redlock_testkit::support::{builder, connect, patient};

use crate::bad_input::{refused, urls};

#[test]
fn damaged_prefix_or_directory_is_refused() {
    let server = RedisServer::start().unwrap();
    let directory = FileConfig::new(server.directory().join("my\u{a0}locks"));
    for (builder, cause) in [
        (
            urls([&server.admin_url()]).prefix("app\u{a0}"),
            r#"prefix "app\u{a0}" has a wrong character: U+00A0"#,
        ),
        (urls([&server.admin_url()]).prefix("app "), "begins or ends with white space"),
        (patient().redis(RedisConfig::new("127.0.0.1").port(server.port()).prefix("${APP}")), "not expanded"),
        (patient().file(directory), r#"my\u{a0}locks" has a wrong character"#),
    ] {
        assert!(matches!(block_on(builder.look()), Err(BuildError::DamagedLocation { .. })));
        assert!(matches!(builder.clone().init_blocking(), Err(BuildError::DamagedLocation { .. })));
        let error = refused(builder).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_retention_does_not_switch_fencing_on() {
    let builder = patient().memory().fencing(false).fencing_retention(Duration::from_secs(1));
    let locks = builder.build_blocking().unwrap();
    assert_eq!(locks.lock("a").acquire().unwrap().fencing_token(), None);
}

#[test]
fn two_addresses_or_databases_of_one_server_are_refused() {
    let server = RedisServer::start().unwrap();
    let first = server.address();
    for second in [format!("localhost:{}", server.port()), format!("{first}/1")] {
        let error = refused(urls([&format!("redis://{first}"), &format!("redis://{second}")]));
        assert!(matches!(error, BuildError::SameServer { .. }), "{error}");
        let text = error.to_string();
        assert!(text.contains(&first) && text.contains(&second), "{text}");
    }
}

/// Returns a row with the error of each case. No host resolves, so no case can reach a server.
fn refusals<C: Debug>(cases: impl IntoIterator<Item = C>, builder: impl Fn(&C) -> LocksBuilder) -> String {
    let row = |case: C| format!("{case:?}: {}\n", refused(builder(&case).env(Resolver::new(&[]))));
    cases.into_iter().map(row).collect()
}

#[test]
fn invalid_settings_are_refused() {
    let five = || urls(["redis://a", "redis://b", "redis://c", "redis://d", "redis://e"]);
    let factors = [f64::NAN, -0.01, 0.51, f64::INFINITY, f64::NEG_INFINITY];
    let pauses = [Duration::ZERO, Duration::from_micros(999)];
    let ttls = [Duration::ZERO, Duration::from_millis(9), Duration::MAX];
    let max_ttl = Duration::from_secs(30);
    let duplicates = ["redis://a:6379", "redis://a/0", "redis://user:pw@a"];
    let longest_prefixes = [
        ("redis://a", RedisConfig::MAX_PREFIX),
        ("memcached://a", MemcachedConfig::MAX_PREFIX),
        ("etcd://a", EtcdConfig::MAX_PREFIX),
        ("zookeeper://a", ZooKeeperConfig::MAX_PREFIX),
        ("file:///nowhere/locks", FileConfig::MAX_PREFIX),
    ];

    let tables = [
        ("nodes", refusals([[]], |&none| urls(none))),
        ("quorum", refusals([0, 1, 2, 6, 1_000_000], |&quorum| five().quorum(quorum))),
        ("drift factor", refusals(factors, |&factor| five().drift_factor(factor))),
        ("acquire interval", refusals(pauses, |&pause| five().acquire_interval(pause))),
        ("node timeout", refusals(pauses, |&pause| five().node_timeout(pause))),
        ("handoff", refusals([257, u32::MAX], |&handoff| five().handoff(handoff))),
        ("ttl", refusals(ttls, |&ttl| five().ttl(ttl))),
        ("max ttl", refusals(ttls, |&ttl| five().max_ttl(ttl))),
        ("ttl above max", refusals([Duration::from_millis(30_001)], |&ttl| five().ttl(ttl).max_ttl(max_ttl))),
        ("duplicate node", refusals(duplicates, |&url| five().nodes([url]))),
        ("long prefix", refusals(longest_prefixes, |&(url, most)| urls([url]).prefix("x".repeat(most + 1)))),
    ];
    let text = tables.map(|(setting, rows)| format!("# {setting}\n{rows}")).join("\n");
    insta::assert_snapshot!(text);

    assert!(matches!(refused(five().drift_factor(-f64::MIN_POSITIVE)), BuildError::DriftFactor(_)));
    assert!(matches!(refused(five().quorum(usize::MAX)), BuildError::Quorum(_)));
}

#[test]
fn builder_prefix_that_differs_from_a_nodes_own_is_refused() {
    let file = Config::from_toml_str("[lock.redis]\naddrs = ['a']\nprefix = 'due:lock'", "etc.toml".as_ref());

    for (builder, own) in [
        (patient().redis(RedisConfig::new("a")), "redlock"),
        (patient().file(FileConfig::new("/nowhere/locks")), "redlock"),
        (file.unwrap().into_builder().unwrap(), "due:lock"),
    ] {
        let error = refused(builder.prefix("billing").env(Resolver::new(&[])));
        let BuildError::PrefixConflict { of_node, of_builder, .. } = &error else { panic!("{error}") };
        assert_eq!([of_node, of_builder], [own, "billing"]);
    }
}

#[test]
fn ttl_out_of_range_is_refused_by_the_lock() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = block_on(builder(&fleet).ttl(Duration::from_secs(10)).build()).unwrap();

    for ttl in [Duration::ZERO, Duration::from_millis(9), Duration::MAX] {
        let error = block_on(locks.lock("a").ttl(ttl).acquire()).unwrap_err();
        assert!(matches!(error, AcquireError::InvalidTtl(invalid) if invalid.ttl == ttl), "{error}");
        let error = block_on(locks.lock("a").ttl(ttl).try_acquire()).unwrap_err();
        assert!(matches!(error, AcquireError::InvalidTtl(_)), "{error}");
    }

    let (above, max) = (Duration::from_millis(30_001), Duration::from_secs(30));
    let error = block_on(locks.lock("a").ttl(above).acquire()).unwrap_err();
    assert!(
        matches!(error, AcquireError::TtlAboveMax { ttl, max: limit, .. } if ttl == above && limit == max),
        "{error}"
    );
    assert!(block_on(locks.lock("a").ttl(max).try_acquire()).unwrap().is_some());
}

#[test]
fn huge_limits_mean_no_limit() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = block_on(builder(&fleet).acquire_interval(Duration::MAX).node_timeout(Duration::MAX).build());
    let lock = locks.unwrap().lock("a").wait_at_most(Duration::MAX).renew_at_most(Duration::MAX);
    let guard = block_on(lock.retries(u32::MAX).acquire()).unwrap();
    assert!(guard.is_valid());
    block_on(guard.release()).unwrap();
}

#[test]
fn empty_or_oversized_name_is_refused() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = connect(&fleet);
    for (name, expected) in
        [(vec![], InvalidName::Empty), (vec![b'x'; 513], InvalidName::TooLong { len: 513 })]
    {
        let error = block_on(locks.lock(&name).acquire()).unwrap_err();
        assert!(matches!(error, AcquireError::InvalidName(invalid) if invalid == expected), "{error}");
        assert!(block_on(locks.lock(&name).try_acquire()).is_err());
        assert!(block_on(locks.lock(&name).run(async |_| ())).is_err());
    }
    assert!(fleet.iter().all(|server| redlock_testkit::support::lock_keys(server).is_empty()));
}

#[test]
fn invalid_address_is_refused_without_its_password() {
    for url in [
        "",
        "127.0.0.1:port",
        "http://u:s3cret@127.0.0.1",
        "redis://u:s3cret@",
        "redis://u:s3cret@127.0.0.1:99999",
        "redis://u:s3cret@127.0.0.1/one",
        "redis+unix://u:s3cret@sock",
        "redis://u:s3cret@127.0.0.1?db=1",
        "redis://u:s3%zzcret@127.0.0.1#x",
    ] {
        let error = refused(urls([url]));
        assert!(matches!(error, BuildError::Store(_)), "{url}: {error:?}");
        for text in [error.to_string(), format!("{error:?}")] {
            assert!(!text.contains("cret"), "{text}");
        }
    }
}

#[test]
fn remedies_for_a_prefix_conflict_give_the_promised_keys() {
    let fleet = RedisFleet::start(2).unwrap();
    let urls = fleet.admin_urls();
    let [listed, configured] = [0, 1].map(|node| RedisConfig::from_url(&urls[node]).unwrap());
    let with_url = || patient().nodes([&urls[0]]).prefix("billing");
    refused(with_url().redis(configured.clone()));

    for (builder, keys) in [
        (patient().redis(listed.prefix("billing")).redis(configured.clone()), ["billing:job", "redlock:job"]),
        (with_url().redis(configured.prefix("billing")), ["billing:job", "billing:job"]),
    ] {
        let locks = block_on(builder.init()).unwrap();
        let guard = block_on(locks.lock("job").acquire()).unwrap();
        for (server, key) in fleet.iter().zip(keys) {
            assert!(server.command(&["GET", key]).unwrap().text().is_some(), "{key}");
        }
        block_on(guard.release()).unwrap();
    }
}
