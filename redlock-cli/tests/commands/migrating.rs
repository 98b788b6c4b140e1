//! The command's configuration in `docs/migrating.md`.

use redlock::testing::servers::RedisServer;
use redlock_testkit::markdown;

use crate::support::{finish, with_file};

#[test]
fn command_respects_an_old_holder_on_a_cache() {
    let cache = RedisServer::options().arg("--maxmemory", "100mb").arg("--maxmemory-policy", "allkeys-lru");
    let cache = cache.start().unwrap();
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/migrating.md")).unwrap();
    let block = markdown::blocks(&page, "toml")[0];
    let config = block.replace("redis://cache.example.com", &cache.admin_url()) + "nodeTimeout = '5s'";
    let mut job = with_file(&config, &["run", "-n", "report", "true"]);
    cache.command(&["SET", "report", "old", "NX", "EX", "600"]).unwrap();
    finish(&mut job).exits(1);
    cache.command(&["DEL", "report"]).unwrap();
    finish(&mut job).exits(0);
}
