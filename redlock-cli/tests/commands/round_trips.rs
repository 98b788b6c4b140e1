//! The round trips that the read-only subcommands need on Redis, once they are connected.

use std::time::Duration;

use redlock::testing::servers::RedisServer;
use redlock_testkit::network::{Network, RoundTrips};
use redlock_testkit::support::{LIMIT, poll};

use crate::support::{at, client, finish};

/// Lets a client send a whole pipeline before its first reply.
const DELAY: Duration = Duration::from_millis(50);

#[test]
fn queries_send_independent_requests_together() {
    let server = RedisServer::start().unwrap();
    let network = Network::start(&[server.address()], 1).unwrap();
    let round_trips = RoundTrips::of(&network);
    let urls = [server.url().replace(&server.address(), &network.proxy(0, 0).reached_at())];
    client(&urls).init_blocking().unwrap().lock("job").acquire().unwrap().let_expire();
    network.proxy(0, 0).delay(Some(DELAY..DELAY), 0);

    let count = |arguments: &[&str]| {
        round_trips.reset();
        let ran = finish(at(&urls, arguments));
        assert!(matches!(ran.code, Some(0 | 1)), "{ran}");
        round_trips.count()
    };

    // A stall can split a pipeline, which only raises a count. `run` acquires and releases.
    let start = (0..3).map(|_| count(&["run", "other", "true"])).min().unwrap() - 2;
    for (arguments, after_start) in [
        (&["status"][..], 0),
        (&["status", "job"], 2),
        (&["observe", "--once", "other"], 1),
        (&["list"], 3),
        (&["doctor"], 6),
    ] {
        let limit = start + after_start;
        let counted = poll(LIMIT, || count(arguments), |&counted| counted <= limit);
        assert!(counted <= limit, "{arguments:?}: {counted} round trips, of which {start} for the start");
    }
}
