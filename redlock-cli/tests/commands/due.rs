//! The sample files of due, on servers with their stock settings.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use redlock::testing::servers::{RedisServer, Reply};
use redlock_testkit::support::{CONNECT_TIMEOUT, NODE_TIMEOUT, eventually};

use crate::support::{Process, Sandbox, finish, redlock};

/// The value with which due marks its lock.
const TOKEN: &str = "6ba7b810-9dad-11d1-80b4-00c04fd430c8";

/// A server, and what a client of due does on it.
trait Server {
    /// The sample file, with this server's address.
    fn sample(&self) -> String;
    fn acquire_as_due(&self, key: &str) -> bool;
    fn restart_empty(&self);
}

impl Server for RedisServer {
    fn sample(&self) -> String {
        include_str!("../../../examples/etc/etc.toml").replace("127.0.0.1:6379", &self.address())
    }

    fn acquire_as_due(&self, key: &str) -> bool {
        self.command(&["SET", key, TOKEN, "NX", "PX", "60000"]).unwrap() != Reply::Nil
    }

    fn restart_empty(&self) {
        self.restart().unwrap();
    }
}

struct Client {
    file: PathBuf,
    _sandbox: Sandbox,
}

impl Client {
    /// Adds only timeouts to the sample, which outlast a stall of the machine.
    fn of(server: &dyn Server) -> Self {
        let sandbox = Sandbox::new();
        let timeouts = format!("nodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'");
        let file = sandbox.write("etc.toml", &format!("{}\n{timeouts}", server.sample()));
        Self { file, _sandbox: sandbox }
    }

    fn redlock(&self, arguments: &[&str]) -> Command {
        let mut command = redlock(arguments);
        command.env("REDLOCK_CONFIG", &self.file);
        command
    }

    /// Tries a lock once, and exits with 9 if it is busy.
    fn attempt(&self, name: &str) -> Command {
        self.redlock(&["run", "-n", "-E", "9", "--ttl", "30s", name, "true"])
    }

    fn hold(&self, name: &str) -> Process {
        let mut run = self.redlock(&["run", "-w", "20", "--ttl", "30s", name, "sh", "-c", "echo held; cat"]);
        let mut holder = Process::start(run.stdin(Stdio::piped()));
        assert_eq!(holder.line(), "held");
        holder
    }
}

fn assert_first_use_explains_its_wait(server: &dyn Server) {
    let client = Client::of(server);

    let refused = finish(client.attempt("a")).exits(69);
    refused.reports("is in quarantine for another ").reports("In development, `redlock init` skips it");

    // The log is all that the user of a program sees if its call waits without a limit.
    let waiter = Process::start(client.redlock(&["run", "--log", "text", "--ttl", "30s", "a", "true"]));
    waiter.wait_for_stderr("node is in quarantine because it is new");
    waiter.wait_for_stderr("if all servers are new, `redlock init` skips this wait");

    finish(client.redlock(&["init", "--yes"])).exits(0);
    waiter.finish().exits(0).reports("lasts=");
}

fn assert_locks_are_shared_with_due(server: &dyn Server) {
    let client = Client::of(server);
    finish(client.redlock(&["init", "--yes"])).exits(0);

    assert!(server.acquire_as_due("due:lock:theirs"));
    finish(client.attempt("theirs")).exits(9);

    let mut holder = client.hold("ours");
    assert!(!server.acquire_as_due("due:lock:ours"));

    holder.close_stdin();
    holder.finish().exits(0);
    eventually("due gets the lock", || server.acquire_as_due("due:lock:ours"));
}

fn assert_restart_gives_no_second_holder(server: &dyn Server) {
    let client = Client::of(server);
    finish(client.redlock(&["init", "--yes"])).exits(0);
    let _holder = client.hold("a");

    server.restart_empty();

    // The holder may restore its own lock at any time, so only another name shows the quarantine.
    assert_ne!(finish(client.attempt("a")).code, Some(0));
    finish(client.attempt("b")).exits(69).reports("is in quarantine");
}

macro_rules! tests_on {
    ($server:ty) => {
        #[test]
        fn first_use_explains_its_wait() {
            assert_first_use_explains_its_wait(&<$server>::start().unwrap());
        }

        #[test]
        fn locks_are_shared_with_due() {
            assert_locks_are_shared_with_due(&<$server>::start().unwrap());
        }

        #[test]
        fn restart_gives_no_second_holder() {
            assert_restart_gives_no_second_holder(&<$server>::start().unwrap());
        }
    };
}

tests_on!(RedisServer);

#[cfg(feature = "memcached")]
mod memcached {
    use redlock::testing::servers::MemcachedServer;

    use super::*;

    impl Server for MemcachedServer {
        fn sample(&self) -> String {
            include_str!("../../../examples/etc/memcache.toml").replace("127.0.0.1:11211", &self.address())
        }

        fn acquire_as_due(&self, key: &str) -> bool {
            self.talk(&format!("add {key} 0 60 36\r\n{TOKEN}\r\n"), "\r\n").unwrap() == "STORED\r\n"
        }

        fn restart_empty(&self) {
            self.restart().unwrap();
        }
    }

    tests_on!(MemcachedServer);
}

#[test]
fn memory_table_needs_no_prefix_and_no_wait() {
    let sandbox = Sandbox::new();
    let file = sandbox.write("etc.toml", "[lock.memory]\nexpiration = '30s'");
    let locks = futures::executor::block_on(redlock::Locks::from_toml(file)).unwrap().blocking();

    assert!(locks.lock("a").try_acquire().unwrap().is_some());
}
