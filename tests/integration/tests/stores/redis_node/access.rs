//! The identity of a server, and the location of its keys.

use redlock::testing::servers::RedisServer;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;

use super::*;

on_every_redis!(probe_reports_process_and_version);

fn probe_reports_process_and_version(redis: RedisKind) {
    let server = redis.options().start().unwrap();
    let identity = probe(config(&server)).unwrap();
    let (version, run_id) = (identity.version.unwrap(), identity.instance.unwrap());
    let expected = match redis {
        RedisKind::Installed => "",
        RedisKind::Redis6_2 => "6.",
        RedisKind::Redis7_2 => "7.2.",
        RedisKind::Redis7_4 => "7.4.",
        RedisKind::Redis8_8 => "8.8.",
        RedisKind::Redis8_12 => "8.12.",
        RedisKind::Valkey9_0 => "9.0.",
        RedisKind::Valkey9_1 => "9.1.",
        RedisKind::Valkey9_2 => "9.2.",
    };
    assert!(version.starts_with(expected), "{version}");
    let info = say(&server, &["INFO", "server"]);
    assert!(info.contains(&format!("_version:{version}\r\n")), "{version}");
    assert!(info.contains(&format!("run_id:{run_id}\r\n")), "{run_id}");
}

#[test]
fn keys_use_the_configured_database_and_prefix() {
    let server = RedisServer::options().arg("--databases", "300").start().unwrap();
    let node = connected(admin(&server).db(299).prefix(""));
    assert!(is_granted(&acquire(&node, "a", 1, 60_000)));
    assert!(say(&server, &["INFO", "keyspace"]).contains("db299:keys=1,"));
    assert_eq!(say(&server, &["DBSIZE"]), "0");
}
