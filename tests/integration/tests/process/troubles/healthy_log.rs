//! The log thread changes nothing for a healthy log.

use std::time::Duration;
use std::{env, io, thread};

use futures::executor::block_on;
use redlock::Locks;
use redlock_testkit::child::{Finished, finish};
use redlock_testkit::support::{LIMIT, eventually, patient};
use redlock_testkit::{isolated, this_test};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde_json::Value;
use tracing::subscriber::{set_global_default, with_default};
use tracing::{Level, info_span};
use tracing_subscriber::filter::{Targets, dynamic_filter_fn};
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::{fmt, registry};

use super::stalled_log::on_io_thread;
use super::trap::{lines_with, writer};

fn client() -> Locks {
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
fn lines_of_the_io_thread_equal_those_of_the_program() {
    fn log() {
        let _span = info_span!("connect", session = tracing::field::Empty).entered();
        tracing::Span::current().record("session", 9);
        tracing::warn!(text = "a b", list = ?[1], ratio = 0.5, offset = -1, is_up = true, "failed {}", 2);
        log::warn!(target: "fred::router", "shown");
        log::warn!(target: "hidden", "hidden");
    }

    isolated(|| {
        let filter = Targets::new().with_target("process", Level::INFO).with_target("fred", Level::WARN);
        let layer = fmt::layer().without_time().with_span_events(FmtSpan::CLOSE).with_writer(writer);
        set_global_default(registry().with(layer.with_filter(filter))).unwrap();
        tracing_log::LogTracer::init().unwrap();

        log();
        on_io_thread(&client(), log);
        eventually("both spans are closed", || lines_with("close").len() == 2);

        let lines = lines_with("");
        assert_eq!(lines[..3], lines[3..]);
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
        on_io_thread(&locks, || tracing::warn!("problem"));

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
    let log = || (0..20).for_each(|number| tracing::warn!("line {number}"));
    with_slow_log(|locks| on_io_thread(locks, log)).exits(0).prints("line 19");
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
fn abort_on_overrun_logs_its_reason() {
    let output = with_slow_log(|locks| {
        let election = locks.election("chief").ttl(Duration::from_secs(10)).heartbeat_timeout(Duration::ZERO);
        let _leadership = block_on(election.abort_on_overrun().campaign()).unwrap();
        thread::sleep(LIMIT);
    });

    output.prints("leadership is lost").prints("work of leader has not ended with its leadership");
}
