//! The echoes that prove the replies to plain commands, while the server refuses their script and
//! afterwards.

use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::eventually;

use super::*;

#[test]
fn errors_end_after_a_permission_is_restored() {
    let server = RedisServer::start().unwrap();
    let env = MovedEnv::new();
    let node = RedisNode::start(admin(&server), env.clone(), Protections::default()).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();
    let before = connections(&server);

    // A listing uses SCAN, which needs an echo.
    let listing_causes_errors = || {
        say(&server, &["CONFIG", "RESETSTAT"]);
        assert!(block_on(async { Arc::clone(&node).list().await?.into_all().await }).unwrap().is_empty());
        say(&server, &["INFO", "errorstats"]).contains("errorstat_")
    };

    say(&server, &["ACL", "SETUSER", "default", "-evalsha"]);
    for _ in 0..3 {
        assert!(listing_causes_errors());
        env.skip(millis(6_000));
    }

    say(&server, &["ACL", "SETUSER", "default", "+evalsha"]);
    env.skip(millis(10_000));
    eventually("the errors end", || !listing_causes_errors());
    assert_eq!(connections(&server), before);
}
