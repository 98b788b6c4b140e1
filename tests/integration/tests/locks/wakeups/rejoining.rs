//! Waiters return to the wait queue after a fault of a majority, while the holder stays.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::thread;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::{SHORT_TTL, builder, eventually};

use crate::wakeups::watched::{free, occupy};

const WAITERS: usize = 4;
const QUEUE_KEY: &str = "#redlock:aux:queue:{redlock:a}";
const KILL: &str = "CLIENT KILL TYPE normal";

/// A test for each fault, with the commands that begin and end it.
macro_rules! faults {
    ($($test:ident: $begin:expr => $end:expr;)+) => {
        $(#[test]
        fn $test() {
            assert_waiters_return(&$begin, &$end);
        })+
    };
}

faults! {
    after_closed_connections: [KILL] => [];
    after_a_connection_limit: ["CONFIG SET maxclients 1", KILL] => ["CONFIG SET maxclients 100"];
    after_a_pause: ["CLIENT PAUSE 60000 WRITE"] => ["CLIENT UNPAUSE"];
    after_full_memory: ["CONFIG SET maxmemory 1"] => ["CONFIG SET maxmemory 0"];
    after_refused_writes: ["CONFIG SET min-replicas-to-write 1"] => ["CONFIG SET min-replicas-to-write 0"];
    after_a_quarantine: ["FLUSHALL", "SET redlock:a stranger PX 300000"] => [];
}

fn assert_waiters_return(begin: &[&str], end: &[&str]) {
    let fleet = RedisFleet::start(3).unwrap();
    let locks =
        block_on(builder(&fleet).restart_guard(true).ttl(SHORT_TTL).max_ttl(SHORT_TTL).init()).unwrap();
    fleet.iter().for_each(occupy);

    // Each candidate with a priority has its own entry.
    let elections = [(); WAITERS].map(|()| locks.election("a").priority(1));
    let waiting = thread::spawn(move || {
        block_on(join_all(elections.map(async |election| drop(election.campaign().await.unwrap()))));
    });
    let all_are_queued = || block_on(locks.look("a")).unwrap().waiters() == Some(WAITERS);
    eventually("all waiters have joined", all_are_queued);

    // These connections outlast each fault.
    let majority = [0, 1].map(|index| TcpStream::connect(fleet.server(index).address()).unwrap());
    eventually("the fault has taken a waiter out of the queue", || {
        send(&majority, begin);
        has_lost_waiter(fleet.server(2))
    });
    send(&majority, end);

    // Entries from before the fault must not count.
    for server in &fleet {
        server.command(&["DEL", QUEUE_KEY]).unwrap();
    }
    eventually("all waiters have returned", all_are_queued);

    fleet.iter().for_each(free);
    waiting.join().unwrap();
}

/// Whether a waiter has left this server's queue, or all entries have expired.
fn has_lost_waiter(server: &RedisServer) -> bool {
    let keys = server.keys().unwrap();
    keys.iter().any(|key| key.starts_with("#redlock:aux:left:")) || !keys.iter().any(|key| key == QUEUE_KEY)
}

fn send(connections: &[TcpStream], commands: &[&str]) {
    for command in commands {
        for mut connection in connections {
            connection.write_all(format!("{command}\r\n").as_bytes()).unwrap();

            let mut reply = String::new();
            BufReader::new(connection).read_line(&mut reply).unwrap();
            assert!(reply.starts_with(['+', ':']), "{command}: {reply}");
        }
    }
}
