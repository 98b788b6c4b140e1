//! Operators alert on the `ACL LOG` of Redis, so routine commands must leave it empty.

use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;

use crate::support::{at, finish};

on_every_redis!(doctor_without_scan_causes_no_refusal);

fn doctor_without_scan_causes_no_refusal(redis: RedisKind) {
    let rule = RedisConfig::new("h").restart_guard(true).acl_rule();
    let fleet = RedisFleet::start_with(3, &redis.options().rights(rule)).unwrap();
    finish(at(&fleet.urls(), &["init", "--yes"])).exits(0);
    for server in &fleet {
        server.command(&["ACL", "LOG", "RESET"]).unwrap();
    }

    finish(at(&fleet.urls(), &["doctor", "--fail-on", "error"])).exits(0);

    for server in &fleet {
        let log = format!("{:?}", server.command(&["ACL", "LOG"]).unwrap());
        assert!(!log.contains("locker"), "{log}");
    }
}
