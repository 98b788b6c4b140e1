//! Tests of the fixture that starts real servers. All other tests depend on it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::panic;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer, ServerError, redis_is_installed};
use redlock_testkit::child::Process;
use redlock_testkit::support::eventually;

const SHORT: Duration = Duration::from_millis(100);

/// The remains of a leaked server: its files, and a port that listens even while it is paused.
struct Traces {
    address: String,
    directory: PathBuf,
}

impl Traces {
    fn of(server: &RedisServer) -> Self {
        Self { address: server.address(), directory: server.directory().to_owned() }
    }

    fn is_alive(&self) -> bool {
        TcpStream::connect(&self.address).is_ok()
    }

    #[track_caller]
    fn assert_present(&self) {
        assert!(self.is_alive() && self.directory.exists(), "{} is not there", self.address);
    }

    #[track_caller]
    fn assert_gone(&self) {
        assert!(!self.is_alive(), "{} still listens", self.address);
        assert!(!self.directory.exists(), "{} is still there", self.directory.display());
    }
}

#[test]
fn a_server_takes_commands_as_soon_as_it_has_started() {
    assert!(redis_is_installed());
    let server = RedisServer::start().unwrap();
    server.command(&["SET", "b", "x y\r\n"]).unwrap();
    server.command(&["SET", "a", "1"]).unwrap();
    assert_eq!(server.command(&["GET", "b"]).unwrap().text(), Some("x y\r\n"));
    assert_eq!(server.keys().unwrap(), ["a", "b"]);
}

#[test]
fn an_error_reply_names_the_command_but_not_its_arguments() {
    let server = RedisServer::start().unwrap();
    let error = server.command(&["HGETT", "secret"]).unwrap_err();
    assert!(matches!(&error, ServerError::Refused { command, .. } if command == "HGETT"), "{error}");
}

#[test]
fn panic_cleans_up_even_paused_servers() {
    let fleet = RedisFleet::start(2).unwrap();
    let traces: Vec<_> = fleet.iter().map(Traces::of).collect();
    let result = panic::catch_unwind(panic::AssertUnwindSafe(move || {
        let server = fleet.server(0);
        server.pause().unwrap();
        server.pause().unwrap();
        // The kernel still takes the connection and the command; the answer does not come.
        assert!(server.is_running());
        assert!(matches!(server.command_within(SHORT, &["SET", "a", "1"]), Err(ServerError::Io { .. })));
        server.resume().unwrap();
        eventually("what had queued up was run", || server.keys().unwrap() == ["a"]);
        server.pause().unwrap();
        panic::resume_unwind(Box::new("a failing test"));
    }));
    assert_eq!(result.unwrap_err().downcast_ref(), Some(&"a failing test"));
    traces.iter().for_each(Traces::assert_gone);
}

/// Runs itself once more as the program that is killed.
#[test]
fn nothing_is_left_after_the_program_was_killed() {
    const CHILD: &str = "REDLOCK_TEST_PROGRAM_TO_KILL";
    if std::env::var_os(CHILD).is_some() {
        let fleet = RedisFleet::start(3).unwrap();
        fleet.server(1).pause().unwrap();
        fleet.server(2).restart().unwrap();
        for server in &fleet {
            println!("\nserver {} {}", server.address(), server.directory().display());
        }
        println!("\nend");
        loop {
            thread::park();
        }
    }

    let mut program = Process::start(redlock_testkit::this_test().env(CHILD, "1"));
    let lines = std::iter::from_fn(|| program.try_line().unwrap());
    let servers: Vec<Traces> = lines
        .take_while(|line| line != "end")
        .filter_map(|line| {
            let (address, directory) = line.strip_prefix("server ")?.split_once(' ')?;
            Some(Traces { address: address.to_owned(), directory: directory.into() })
        })
        .collect();
    assert_eq!(servers.len(), 3);
    servers.iter().for_each(Traces::assert_present);

    program.kill();
    for server in &servers {
        eventually("the server and its files are gone", || !server.is_alive() && !server.directory.exists());
    }
}

#[test]
fn killed_server_restarts_on_the_same_port() {
    let server = RedisServer::start().unwrap();
    let (first, port) = (server.pid().unwrap(), server.port());
    server.command(&["SET", "a", "1"]).unwrap();

    server.kill();
    assert!(!server.is_running() && server.pid().is_none() && !Traces::of(&server).is_alive());
    assert!(matches!(server.command(&["PING"]), Err(ServerError::Io { .. })));
    assert!(matches!(server.pause(), Err(ServerError::NotRunning { .. })));
    server.kill();

    server.restart().unwrap();
    assert!(server.is_running());
    assert_eq!(server.port(), port);
    assert_ne!(server.pid(), Some(first));
    assert!(server.keys().unwrap().is_empty(), "without persistence it remembers nothing");
}

#[test]
fn exited_server_is_detected_and_can_restart() {
    let server = RedisServer::start().unwrap();
    assert!(server.is_running());
    assert!(server.command(&["SHUTDOWN", "NOSAVE"]).is_err(), "it closes the connection without a reply");
    eventually("the process has ended", || !server.is_running());
    server.restart().unwrap();
    server.command(&["PING"]).unwrap();
}

#[test]
fn commands_use_the_server_password() {
    let server = RedisServer::options().arg("--requirepass", "hush hush").start().unwrap();
    server.command(&["PING"]).unwrap();
    let mut stranger = TcpStream::connect(server.address()).unwrap();
    stranger.write_all(b"PING\r\n").unwrap();
    let mut answer = String::new();
    BufReader::new(stranger).read_line(&mut answer).unwrap();
    assert!(answer.starts_with("-NOAUTH"), "{answer}");
    assert!(
        !format!("{server:?} {:?}", RedisServer::options().arg("--requirepass", "hush")).contains("hush")
    );
}

#[test]
fn rejected_directive_shows_the_end_of_the_log() {
    let error = RedisServer::options().arg("--no-such-directive", "1").start().unwrap_err();
    assert!(
        matches!(&error, ServerError::NotStarted { log, .. } if log.contains("no-such-directive")),
        "{error}"
    );
}

#[test]
fn a_fixed_port_that_is_taken_is_an_error() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let error = RedisServer::options().port(port).start().unwrap_err();
    assert!(error.to_string().contains("already in use"), "{error}");
}

#[test]
fn a_server_listens_on_the_address_that_was_asked_for() {
    let server = RedisServer::options().bind("127.0.0.1").start().unwrap();
    assert!(server.address().starts_with("127.0.0.1:"));
    // Only Linux has other loopback addresses by default.
    #[cfg(target_os = "linux")]
    {
        let other = RedisServer::options().bind("127.0.0.9").start().unwrap();
        other.command(&["PING"]).unwrap();
        assert!(other.admin_url().starts_with("redis://127.0.0.9:"));
        assert!(TcpStream::connect(("127.0.0.1", other.port())).is_err());
    }
}
