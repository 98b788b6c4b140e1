//! A healthy log gets the library's lines, with their fields and the caller's context.

use std::pin::pin;
use std::time::Duration;
use std::{env, io, thread};

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::select;
use redlock::testing::servers::RedisServer;
use redlock::testing::tokio_env;
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{Instant, Locks};
use redlock_testkit::child::{Finished, finish};
use redlock_testkit::support::{LIMIT, eventually, patient};
use redlock_testkit::{isolated, this_test};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde_json::Value;
use tokio::sync::Notify;
use tracing::subscriber::{set_global_default, with_default};
use tracing::{Level, info_span};
use tracing_subscriber::filter::{Targets, dynamic_filter_fn};
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::{fmt, registry};

use super::stalled_log::{WARNING, log_in_background};
use super::trap::{self, Trouble, lines_with, writer};

pub(super) fn client() -> Locks {
    block_on(patient().memory().build()).unwrap()
}

fn await_line(text: &str) -> String {
    eventually("the line is written", || !lines_with(text).is_empty());
    lines_with(text).remove(0)
}

#[test]
fn scoped_subscriber_gets_typed_fields_and_the_callers_spans() {
    isolated(|| {
        let locks = client();
        let leadership = with_default(fmt().json().with_writer(writer).finish(), || {
            let _outer = info_span!("service").entered();
            let _inner = info_span!("request", id = 7).entered();
            block_on(locks.election("chief").campaign()).unwrap()
        });

        let line: Value = await_line("candidate leads").parse().unwrap();
        assert_eq!(line["target"], "redlock::election");
        assert_eq!(line["fields"]["election"], "chief");
        assert_eq!(line["fields"]["epoch"], leadership.epoch().get());
        assert_eq!(line["spans"][0]["name"], "service");
        assert_eq!(line["spans"][1]["id"], 7);
    });
}

#[test]
fn filter_on_an_outer_span_selects_the_callers_lines() {
    isolated(|| {
        set_global_default(fmt().with_env_filter("warn,[service]=debug").with_writer(writer).finish())
            .unwrap();
        let locks = client();

        let _outer = info_span!("service").entered();
        let _inner = info_span!("request", id = 7).entered();
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        block_on(guard.extend()).unwrap();
        let _leadership = block_on(locks.election("chief").campaign()).unwrap();

        for text in ["\"acquire\"", "\"extend\"", "candidate leads"] {
            assert!(await_line(text).contains("service:request{id=7}"), "{text}");
        }
    });
}

/// Causes the warning "settings conflict" inside two spans. It precedes a loss notice, so it is
/// normally queued.
pub(super) fn warn_of_a_margin(guard: &redlock::LockGuard) {
    let _outer = info_span!("service").entered();
    let _inner = info_span!("request", id = 7).entered();
    guard.at_risk(2 * guard.ttl().get()).now_or_never().unwrap();
}

#[test]
fn queued_line_has_the_callers_span_as_its_parent() {
    isolated(|| {
        let json = fmt::layer().json().with_writer(writer);
        set_global_default(registry().with(json).with(fmt::layer().with_writer(writer))).unwrap();
        warn_of_a_margin(&block_on(client().lock("a").acquire()).unwrap());

        await_line("service:request{id=7}: redlock::settings: settings conflict reason=\"at_risk");
        let line: Value = await_line("\"message\":\"settings conflict\"").parse().unwrap();
        assert_eq!(line["span"]["id"], 7);
    });
}

#[test]
fn queued_line_reaches_a_scoped_subscriber() {
    isolated(|| {
        set_global_default(fmt().with_writer(io::sink).finish()).unwrap();
        let guard = block_on(client().lock("a").acquire()).unwrap();
        with_default(fmt().with_writer(writer).finish(), || warn_of_a_margin(&guard));

        // The log thread could not close a span of that subscriber.
        assert!(!await_line("settings conflict").contains("request"));
    });
}

#[test]
fn background_line_does_not_hide_its_event_from_a_scoped_subscriber() {
    isolated(|| {
        let locks = block_on(patient().memory().wait_queue(false).build()).unwrap();
        with_default(fmt().with_writer(writer).finish(), || {
            log_in_background(&locks, 1);
            drop(locks.election("ranked").priority(1));
        });

        await_line(WARNING);
    });
}

#[test]
fn failed_work_is_logged_before_its_task_yields() {
    isolated(|| {
        // On a busy machine, an earlier line in the queue could make the log look stalled.
        set_global_default(fmt().with_max_level(Level::ERROR).with_writer(writer).finish()).unwrap();
        let server = RedisServer::start().unwrap();
        let locks = block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap();
        let election = locks.election("a");

        let has_failed = Notify::new();
        let leading = pin!(election.keep_running(|_| async {
            server.pause().unwrap();
            has_failed.notify_one();
            Err("the database is down")
        }));
        block_on(select(leading, pin!(has_failed.notified())));

        assert_eq!(lines_with("the database is down").len(), 1);
    });
}

/// Checks that `call` gives a blocked log 5 ms for a line that was queued just before it.
///
/// The line about the call's own event would not do, because the I/O thread may queue it after the
/// call has returned.
fn assert_waits_for_the_log(locks: &Locks, call: impl FnOnce()) {
    let guard = block_on(locks.lock("other").acquire()).unwrap();

    trap::begin(Trouble::Blocks);
    let started = Instant::now();
    warn_of_a_margin(&guard);
    call();
    let waited = Instant::now().saturating_since(started);
    trap::end();

    assert!(waited >= Duration::from_millis(5), "the call has returned after {waited:?}");
    await_line("at_risk");
}

/// Keeps other lines out of the queue, because an older one would shorten the wait.
fn log_only_settings() {
    let filter = Targets::new().with_target("redlock::settings", Level::WARN);
    set_global_default(fmt().with_writer(writer).finish().with(filter)).unwrap();
}

#[test]
fn failed_extension_waits_for_queued_lines() {
    isolated(|| {
        log_only_settings();
        let server = RedisServer::start().unwrap();
        let locks = block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap();
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        server.command(&["SET", "redlock:a", "another owner"]).unwrap();

        // The second extension fails without a round trip, which could itself take 5 ms.
        let extend = || assert!(block_on(guard.extend()).is_err());
        extend();
        assert_waits_for_the_log(&locks, extend);
    });
}

#[test]
fn dropped_leadership_waits_for_queued_lines() {
    isolated(|| {
        log_only_settings();
        let locks = client();
        let leadership = block_on(locks.election("chief").campaign()).unwrap();

        assert_waits_for_the_log(&locks, || drop(leadership));
    });
}

fn assert_logs_in_place(guard: &redlock::LockGuard) {
    let _starts_log_thread = client();
    with_default(fmt().with_writer(writer).finish(), || warn_of_a_margin(guard));
    assert_eq!(lines_with("service:request{id=7}").len(), 1);
}

#[test]
fn client_on_virtual_time_logs_in_place() {
    isolated(|| {
        let sim = VirtualEnv::new(1);
        let locks = sim.block_on(patient().memory().env(sim.env()).build()).unwrap();
        assert_logs_in_place(&sim.block_on(locks.lock("a").acquire()).unwrap());
    });
}

#[test]
fn client_on_tokio_logs_in_place() {
    isolated(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let locks = runtime.block_on(async { patient().memory().env(tokio_env()).build().await }).unwrap();
        assert_logs_in_place(&runtime.block_on(locks.lock("a").acquire()).unwrap());
    });
}

#[test]
fn event_that_one_layer_hides_does_not_hide_the_callers_next_one() {
    isolated(|| {
        let own =
            fmt::layer().with_writer(writer).with_filter(Targets::new().with_target("process", Level::INFO));
        set_global_default(registry().with(own).with(fmt::layer().with_writer(io::sink))).unwrap();

        let _leadership = block_on(client().election("chief").campaign()).unwrap();
        tracing::info!("own line");
        assert_eq!(lines_with(""), [await_line("own line")]);
    });
}

#[test]
fn filter_decides_on_the_callers_thread() {
    isolated(|| {
        let caller = thread::current().id();
        let filter = dynamic_filter_fn(move |_, _| thread::current().id() == caller);
        set_global_default(fmt().with_writer(writer).finish().with(filter)).unwrap();

        let _leadership = block_on(client().election("chief").campaign()).unwrap();
        await_line("candidate leads");
    });
}

/// With the feature `log` of `tracing`, such a program gets all events through the crate `log`.
#[test]
fn program_without_a_subscriber_gets_none() {
    isolated(|| {
        let locks = client();
        let _leadership = block_on(locks.election("chief").campaign()).unwrap();
        log_in_background(&locks, 1);

        assert!(!tracing::dispatcher::has_been_set());
    });
}

/// Runs a program in a process whose log needs a moment for each line.
fn with_slow_log(program: impl FnOnce(&Locks)) -> Finished {
    const IS_CHILD: &str = "HEALTHY_LOG_CHILD";
    if env::var_os(IS_CHILD).is_none() {
        return finish(this_test().env(IS_CHILD, "1"));
    }

    let slow_writer = || {
        thread::sleep(Duration::from_millis(3));
        io::stdout()
    };
    set_global_default(fmt().with_writer(slow_writer).finish()).unwrap();
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();

    let locks = client();
    program(&locks);
    std::process::exit(0);
}

#[test]
#[ignore = "second tier: needs real time"]
fn exit_loses_no_line() {
    let output = with_slow_log(|locks| log_in_background(locks, 20));
    assert_eq!(output.exits(0).stdout.matches(WARNING).count(), 20);
}

#[test]
#[ignore = "second tier: needs real time"]
fn lines_of_a_call_are_written_when_it_returns() {
    let output = with_slow_log(|locks| {
        let _leadership = block_on(locks.election("chief").campaign()).unwrap();
        println!("won");
        block_on(locks.shutdown(Duration::ZERO));
        std::process::abort();
    });

    output.prints("\"\nwon\n").prints("shutdown has run out of time");
}

#[test]
#[ignore = "second tier: needs real time"]
fn panic_of_a_leader_is_logged_before_the_unwinding_goes_on() {
    let output = with_slow_log(|locks| {
        let leadership = block_on(locks.election("chief").campaign()).unwrap();
        let work = move || {
            let _leadership = leadership;
            panic!("the test's work");
        };
        thread::spawn(work).join().unwrap_err();
        std::process::abort();
    });

    output.prints("work of leader has panicked");
}

#[test]
#[ignore = "second tier: needs real time"]
fn abort_on_overrun_logs_its_reason() {
    let output = with_slow_log(|locks| {
        let election = locks.election("chief").ttl(Duration::from_secs(10)).heartbeat_timeout(Duration::ZERO);
        let _leadership = block_on(election.abort_on_overrun().campaign()).unwrap();
        thread::sleep(LIMIT);
    });

    output.prints("leadership is lost").prints("work of leader has not ended with its leadership");
}
