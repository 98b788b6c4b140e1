//! The program's own lines, spans, filters and tasks behave as if it had no client.
//!
//! `tests/outside/telemetry` makes the same comparison with OpenTelemetry, Sentry and Prometheus.

use std::sync::{Mutex, mpsc};
use std::thread::{self, ThreadId};
use std::time::Duration;
use std::{env, io};

use futures::executor::block_on;
use redlock_testkit::child::finish;
use redlock_testkit::support::{LIMIT, eventually};
use redlock_testkit::{isolated, this_test};
use tracing::span::Id;
use tracing::subscriber::set_global_default;
use tracing::{Event, Level, Span, Subscriber, debug_span, info, info_span};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::{fmt, registry};

use super::healthy_log::{client, warn_of_a_margin};
use super::stalled_log::{WARNING, log_in_background};
use super::trap::{lines_with, writer};

/// A layer that calls a function for each event of one target.
struct OnEvent<F>(&'static str, F);

impl<S: Subscriber, F: Fn() + 'static> Layer<S> for OnEvent<F> {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == self.0 {
            self.1();
        }
    }
}

/// Formatters that add a trace id rely on this.
#[test]
fn layer_finds_the_current_span() {
    isolated(|| {
        let (sender, spans) = mpsc::channel();
        let layer = OnEvent("shop", move || sender.send(Span::current().id()).unwrap());
        set_global_default(registry().with(layer)).unwrap();
        let locks = client();
        log_in_background(&locks, 1);

        let request = info_span!("request").entered();
        info!(target: "shop", "order is stored");
        assert_eq!(spans.try_recv(), Ok(request.id()));
    });
}

#[test]
fn layer_can_spawn_a_task_for_a_background_line() {
    isolated(|| {
        let (sender, alerts) = mpsc::channel();
        let alert = move || {
            let sender = sender.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(1)).await;
                sender.send(())
            });
        };
        set_global_default(registry().with(OnEvent("redlock::locks", alert))).unwrap();

        let locks = client();
        log_in_background(&locks, 1);
        alerts.recv_timeout(LIMIT).unwrap();
    });
}

/// A caller that waited for all earlier lines, or for each of its rounds, would starve the other
/// tasks of its runtime.
#[test]
fn caller_does_not_wait_for_the_backlog_of_a_slow_log() {
    const BACKLOG: usize = 5_000;

    isolated(|| {
        let slow_writer = || {
            thread::sleep(Duration::from_millis(5));
            writer()
        };
        set_global_default(fmt().with_max_level(Level::DEBUG).with_writer(slow_writer).finish()).unwrap();
        let locks = client();
        log_in_background(&locks, BACKLOG);
        eventually("the log is far behind", || lines_with(WARNING).len() > 10);

        eventually("the line of a call is written", || {
            drop(block_on(locks.election("a").campaign()).unwrap());
            !lines_with("candidate leads").is_empty()
        });
        assert!(lines_with(WARNING).len() < BACKLOG);
        assert!(lines_with("round has ended").is_empty());
    });
}

/// Error reporters keep their context in `on_enter` and `on_exit`.
#[test]
fn span_is_only_entered_by_the_program() {
    static ENTERED_BY: Mutex<Vec<ThreadId>> = Mutex::new(Vec::new());

    struct Reporter;

    impl<S: Subscriber> Layer<S> for Reporter {
        fn on_enter(&self, _: &Id, _: Context<'_, S>) {
            ENTERED_BY.lock().unwrap().push(thread::current().id());
        }
    }

    isolated(|| {
        set_global_default(registry().with(Reporter).with(fmt::layer().with_writer(writer))).unwrap();
        let locks = client();

        let _job = info_span!("job").entered();
        let _leadership = block_on(locks.election("import").campaign()).unwrap();
        warn_of_a_margin(&block_on(locks.lock("a").acquire()).unwrap());

        eventually("the queued line is written", || !lines_with("settings conflict").is_empty());
        assert_eq!(*ENTERED_BY.lock().unwrap(), [thread::current().id(); 3]);
    });
}

#[test]
fn span_directive_enables_the_programs_lines() {
    isolated(|| {
        let subscriber = fmt().with_env_filter("warn,[job{id=7}]=info").with_writer(writer);
        set_global_default(subscriber.finish()).unwrap();
        let locks = client();
        log_in_background(&locks, 1);

        debug_span!("job", id = 7).in_scope(|| info!("step is done"));
        assert_eq!(lines_with("step is done").len(), 1);
    });
}

#[test]
fn program_can_keep_stdout_locked() {
    const IS_CHILD: &str = "OWN_LOG_CHILD";
    if env::var_os(IS_CHILD).is_none() {
        finish(this_test().env(IS_CHILD, "1")).exits(0).prints("candidate leads").prints("export is done");
        return;
    }

    set_global_default(fmt().with_writer(Mutex::new(io::stdout())).finish()).unwrap();
    let _output = io::stdout().lock();

    let _leadership = client().blocking().election("export").campaign().unwrap();
    info!("export is done");
    std::process::exit(0);
}
