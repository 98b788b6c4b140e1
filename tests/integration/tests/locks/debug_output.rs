//! `Debug` of each handle is short, because `#[instrument]` prints it in every call.

use std::fmt::Debug;

use futures::executor::block_on;
use redlock::LockGroups;
use redlock::testing::servers::RedisServer;
use redlock_testkit::support::{LIMIT, patient};

#[test]
fn no_handle_prints_the_engine_or_another_lock() {
    let server = RedisServer::start().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let builder = patient()
        .restart_guard(false)
        .nodes([format!("file://{}/locks", folder.path().display()), server.url()]);
    let locks = block_on(builder.clone().wait_at_most(LIMIT).build()).unwrap();
    let other = block_on(locks.lock("another").acquire()).unwrap();
    let _watch = block_on(locks.nodes()[0].clone().watch(other.name().clone()));

    let groups = LockGroups::new([("main", locks.clone())]).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    let semaphore = locks.semaphore("b", 2);
    let election = locks.election("c");
    let blocking = locks.blocking();
    let handles: [&dyn Debug; 18] = [
        &builder,
        &locks,
        locks.env(),
        &block_on(builder.inspector()).unwrap(),
        &groups,
        &groups.lock("a"),
        &locks.lock(""),
        &guard,
        &guard.working(),
        &semaphore,
        &block_on(semaphore.acquire()).unwrap(),
        &election,
        &election.observe(),
        &block_on(election.campaign()).unwrap(),
        &blocking,
        &blocking.lock("a"),
        &blocking.semaphore("b", 2),
        &blocking.election("c"),
    ];

    for handle in handles {
        let text = format!("{handle:?}");
        assert!(text.len() < 500 && !text.contains("another"), "{text}");
    }
}
