//! The blocking API works inside another executor, in the destructor of a thread-local, and in an
//! exit handler.

use std::cell::RefCell;
use std::time::Duration;
use std::{env, thread};

use redlock::testing::servers::RedisServer;
use redlock_testkit::child::finish;
use redlock_testkit::support::{LIMIT, patient};
use redlock_testkit::this_test;

const DONE: &str = "all calls have returned";

/// Builds clients, takes a lock, waits for a busy one, leads and shuts down.
fn make_calls(url: &str) {
    let build = || patient().nodes([url]).restart_guard(false).build_blocking().unwrap();
    let locks = build();
    let rival = build();

    let guard = locks.lock("job").acquire().unwrap();
    guard.extend().unwrap();
    rival.lock("job").wait_at_most(Duration::from_millis(50)).acquire().unwrap_err();
    guard.release().unwrap();

    drop(locks.election("chief").campaign().unwrap());
    assert_eq!(locks.shutdown(LIMIT).open_guards, 0);
}

#[test]
fn calls_work_inside_the_executor_of_futures() {
    let server = RedisServer::start().unwrap();
    futures::executor::block_on(async { make_calls(&server.url()) });
}

const URL: &str = "BLOCKING_CALLS_URL";

/// Runs a program in a child process, because a panic in a destructor or an exit handler aborts.
fn in_child(program: fn(&str)) {
    if let Ok(url) = env::var(URL) {
        return program(&url);
    }

    let server = RedisServer::start().unwrap();
    finish(this_test().env(URL, server.url())).exits(0).prints(DONE);
}

extern "C" fn make_last_calls() {
    make_calls(&env::var(URL).unwrap());
    println!("{DONE}");
}

#[test]
fn calls_work_while_thread_locals_are_destroyed() {
    struct CleanUp;

    impl Drop for CleanUp {
        fn drop(&mut self) {
            make_last_calls();
        }
    }

    thread_local! {
        static CLEAN_UP: RefCell<Option<CleanUp>> = const { RefCell::new(None) };
    }

    in_child(|url| {
        let work = || {
            // The thread-locals of the first calls are newer, so they are destroyed earlier.
            CLEAN_UP.set(Some(CleanUp));
            make_calls(url);
        };
        thread::scope(|scope| scope.spawn(work).join()).unwrap();
    });
}

#[test]
#[allow(unsafe_code, reason = "the standard library has no hook for the exit")]
fn calls_work_at_exit() {
    in_child(|url| {
        // SAFETY: The handler is a plain function, which lives as long as the process.
        assert_eq!(unsafe { libc::atexit(make_last_calls) }, 0);
        tracing_subscriber::fmt().init();
        make_calls(url);

        // No other thread can log from here on.
        let _output = std::io::stdout().lock();
        std::process::exit(0);
    });
}
