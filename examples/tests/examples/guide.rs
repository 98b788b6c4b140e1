//! Runs every Rust block of the README, of the pages about the library, and of `recipes.md`.

use redlock_testkit::markdown;

mod child_process;
mod clean_up;
mod cut_off;
#[path = "../../../tests/outside/tests/faults.rs"]
mod faults;
mod hang_up;
mod migrating;
mod migration;
mod on_memcached;
mod on_redis;
mod paused_time;
mod readme;
mod replica;
mod round_trips;
mod semaphore;
mod shards;
mod spawned_work;
mod stampede;
mod steps;
mod without_server;

const SOURCES: &str = concat!(
    include_str!("../../src/bin/first_leader.rs"),
    include_str!("../../src/bin/first_lock.rs"),
    include_str!("../../src/bin/invoice.rs"),
    include_str!("../../../tests/outside/tests/faults.rs"),
    include_str!("guide/child_process.rs"),
    include_str!("guide/clean_up.rs"),
    include_str!("guide/hang_up.rs"),
    include_str!("guide/migrating.rs"),
    include_str!("guide/migration.rs"),
    include_str!("guide/on_memcached.rs"),
    include_str!("guide/on_redis.rs"),
    include_str!("guide/paused_time.rs"),
    include_str!("guide/semaphore.rs"),
    include_str!("guide/spawned_work.rs"),
    include_str!("guide/stampede.rs"),
    include_str!("guide/steps.rs"),
    include_str!("guide/without_server.rs"),
);

/// The blocks that are marked as `ignore` call other crates, and `tests/outside` runs them.
#[test]
fn every_rust_block_is_code_under_test() {
    let unindented = |code: &str| code.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let sources = unindented(SOURCES);
    for page in [
        include_str!("../../../docs/guide.md"),
        include_str!("../../../docs/elections.md"),
        include_str!("../../../docs/migrating.md"),
        include_str!("../../../docs/stores.md"),
        include_str!("../../recipes.md"),
        include_str!("../../../README.md"),
    ] {
        let blocks = markdown::blocks(page, "rust\n");
        assert!(!blocks.is_empty());
        for code in blocks {
            assert!(sources.contains(&unindented(code)), "no test has this code:\n{code}");
        }
    }
}
