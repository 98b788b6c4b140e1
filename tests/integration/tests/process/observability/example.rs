//! The log in `redlock/src/telemetry/events.md` is the output of real servers.

use futures::executor::block_on;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{self, eventually};
use tracing::Level;

use super::page;
use crate::text_log::{self, lines_with};

#[test]
fn documented_log_is_real() {
    redlock_testkit::isolated(|| {
        text_log::start(Level::DEBUG);
        let fleet = RedisFleet::start(3).unwrap();

        // With one server down, each round needs both other replies.
        fleet.server(2).kill();
        let lock = support::connect(&fleet).lock("report");
        eventually("the node is down", || !lines_with("node is down").is_empty());

        let guard = block_on(lock.acquire()).unwrap();
        block_on(guard.release()).unwrap();
        eventually("the log thread has written the release", || !lines_with("\"released\"").is_empty());

        let guard = block_on(lock.acquire()).unwrap();
        for server in fleet.iter().take(2) {
            server.command(&["DEL", "redlock:report"]).unwrap();
        }
        block_on(guard.extend()).unwrap_err();
        eventually("the log thread has written the loss", || !lines_with("\"lost\"").is_empty());

        let log = lines_with(" redlock::");
        let mut remaining = log.iter().map(|line| without_numbers(line));
        for line in page::example().lines() {
            assert!(
                remaining.any(|real| real == without_numbers(line)),
                "{line}\nis not in\n{}",
                log.join("\n")
            );
        }
    });
}

/// Removes ports and durations, which differ from run to run.
fn without_numbers(line: &str) -> String {
    let words = line.split_whitespace().map(|word| if word.starts_with("took=") { "took=" } else { word });
    words.collect::<Vec<_>>().join(" ").replace(char::is_numeric, "")
}
