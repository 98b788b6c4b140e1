//! Settings that are wrong whatever the servers say.

use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::etcd::EtcdConfig;
use redlock::backend::file::FileConfig;
use redlock::backend::memcached::MemcachedConfig;
use redlock::backend::redis::RedisConfig;
use redlock::backend::zookeeper::ZooKeeperConfig;
use redlock::config::Config;
use redlock::testing::servers::{RedisFleet, RedisServer, free_port};
use redlock::{AcquireError, BuildError, InvalidName, InvalidQuorum};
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
fn the_file_can_allow_a_start_without_quorum() {
    let server = RedisServer::start().unwrap();
    server.kill();
    let builder = |allowed: bool| {
        let text = format!(
            "[lock.redis]\naddrs = ['{}']\nprefix = 'a'\nrestartGuard = false\nstartWithoutQuorum = {allowed}",
            server.address()
        );
        Config::from_toml_str(&text, "lock.toml".as_ref()).unwrap().into_builder().unwrap()
    };
    assert!(matches!(refused(builder(false)), BuildError::NoQuorum { .. }));
    let locks = block_on(builder(true).build()).unwrap();
    server.restart().unwrap();
    assert!(block_on(locks.lock("a").wait_at_most(Duration::from_secs(60)).acquire()).unwrap().is_valid());
}

#[test]
fn one_address_given_twice_is_refused() {
    let [first, second] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port("127.0.0.1").unwrap()));
    for duplicate in
        [format!("redis://{first}"), format!("redis://{first}/0"), format!("redis://user:pw@{first}")]
    {
        let error = refused(urls([&format!("redis://{first}"), &format!("redis://{second}"), &duplicate]));
        let BuildError::DuplicateNode { address } = &error else { panic!("{error}") };
        assert_eq!(*address, first);
    }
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

#[test]
fn invalid_settings_are_refused() {
    let error = refused(patient());
    assert!(matches!(error, BuildError::Quorum(InvalidQuorum::NoNodes)), "{error}");

    let nodes = || urls(["redis://a", "redis://b", "redis://c"]);
    for factor in [f64::NAN, -0.01, -f64::MIN_POSITIVE, 0.51, f64::INFINITY, f64::NEG_INFINITY] {
        let error = refused(nodes().drift_factor(factor));
        assert!(matches!(error, BuildError::DriftFactor(_)), "{error}");
    }

    // These values would cause busy loops.
    for pause in [Duration::ZERO, Duration::from_micros(999)] {
        let error = refused(nodes().acquire_interval(pause));
        assert!(matches!(error, BuildError::TooShort { key: "acquireInterval", .. }), "{error}");
        let error = refused(nodes().node_timeout(pause));
        assert!(matches!(error, BuildError::TooShort { key: "nodeTimeout", .. }), "{error}");
    }

    // So many handoffs would starve other processes.
    for handoff in [257, u32::MAX] {
        let error = refused(nodes().handoff(handoff));
        assert!(matches!(error, BuildError::HandoffTooLarge { most: 256, .. }), "{error}");
    }
}

#[test]
fn quorum_out_of_range_is_refused() {
    let five = || urls(["redis://a", "redis://b", "redis://c", "redis://d", "redis://e"]);
    for quorum in [0, 1, 2, 6, usize::MAX] {
        let error = refused(five().quorum(quorum));
        assert!(matches!(error, BuildError::Quorum(_)), "{error}");
        assert!(error.to_string().contains(&quorum.to_string()), "{error}");
    }
    let fleet = RedisFleet::start(5).unwrap();
    for quorum in 3..=5 {
        let locks = block_on(builder(&fleet).quorum(quorum).build()).unwrap();
        assert_eq!(locks.quorum().size(), quorum);
        block_on(block_on(locks.lock("a").acquire()).unwrap().release()).unwrap();
    }
}

#[test]
fn ttl_out_of_range_is_refused_by_builder_and_lock() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = block_on(builder(&fleet).ttl(Duration::from_secs(10)).build()).unwrap();

    for ttl in [Duration::ZERO, Duration::from_millis(9), Duration::MAX] {
        let error = refused(builder(&fleet).ttl(ttl));
        assert!(matches!(error, BuildError::Ttl(_)), "{error}");
        let error = refused(builder(&fleet).max_ttl(ttl));
        assert!(matches!(error, BuildError::Ttl(_)), "{error}");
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
    let error = refused(builder(&fleet).ttl(above).max_ttl(max));
    assert!(matches!(error, BuildError::TtlAboveMax { .. }), "{error}");
    assert!(block_on(locks.lock("a").ttl(max).try_acquire()).unwrap().is_some());
}

#[test]
fn huge_limits_mean_no_limit() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = block_on(builder(&fleet).acquire_interval(Duration::MAX).node_timeout(Duration::MAX).build());
    let lock = locks.unwrap().lock("a").wait_at_most(Duration::MAX).renew_at_most(Duration::MAX);
    let guard = block_on(lock.retries(u32::MAX).acquire()).unwrap();
    assert!(guard.is_valid());
    block_on(guard.release()).unwrap();
}

#[test]
fn empty_or_oversized_name_is_refused() {
    let fleet = RedisFleet::start(3).unwrap();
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
fn a_prefix_that_is_too_long_is_refused() {
    for (url, most) in [
        ("redis://127.0.0.1:7001", RedisConfig::MAX_PREFIX),
        ("memcached://127.0.0.1:7001", MemcachedConfig::MAX_PREFIX),
        ("etcd://127.0.0.1:7001", EtcdConfig::MAX_PREFIX),
        ("zookeeper://127.0.0.1:7001", ZooKeeperConfig::MAX_PREFIX),
        ("file:///nowhere/locks", FileConfig::MAX_PREFIX),
    ] {
        let error = refused(urls([url]).prefix("x".repeat(most + 1))).to_string();
        assert!(error.contains(&format!("has {} bytes; at most {most}", most + 1)), "{url}: {error}");
    }
}

#[test]
fn builder_prefix_that_differs_from_a_nodes_own_is_refused() {
    let server = RedisServer::start().unwrap();
    let config = RedisConfig::from_url(&server.admin_url()).unwrap();
    let file = Config::from_toml_str(
        &format!("[lock.redis]\naddrs = ['{}']\nprefix = 'due:lock'", server.address()),
        "etc.toml".as_ref(),
    );

    for (builder, own) in [
        (patient().redis(config), "redlock"),
        (patient().file(FileConfig::new(server.directory().join("locks"))), "redlock"),
        (file.unwrap().into_builder().unwrap(), "due:lock"),
    ] {
        let error = refused(builder.prefix("billing"));
        let BuildError::PrefixConflict { of_node, of_builder, .. } = &error else { panic!("{error}") };
        assert_eq!([of_node, of_builder], [own, "billing"]);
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
