//! The connection for wake-ups stays open between short waits.

use std::thread;
use std::time::Duration;

use redlock_testkit::support::eventually;

use super::*;

/// The id of the connection that gets notifications.
fn tracking_connection(server: &RedisServer) -> Option<String> {
    let list = say(server, &["CLIENT", "LIST"]);
    let line = list.lines().find(|line| line.contains(" flags=t "))?;
    line.split(' ').next().map(str::to_owned)
}

#[test]
#[ignore = "second tier: outlasts the idle timeout twice"]
fn short_waits_keep_their_connection() {
    let (server, node) = server();
    let wait_briefly = || drop(block_on(Arc::clone(&node).watch(name("a"))).unwrap());
    wait_briefly();
    eventually("the server sends notifications", || tracking_connection(&server).is_some());
    let before = tracking_connection(&server);

    for _ in 0..8 {
        thread::sleep(Duration::from_millis(1_500));
        wait_briefly();
    }
    assert_eq!(tracking_connection(&server), before);

    eventually("the idle connection is closed", || tracking_connection(&server).is_none());
}
