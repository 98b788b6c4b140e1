//! The rows of the table: each place where the library calls code of its user, or reads the user's
//! secrets.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit,
};
use redlock::backend::redis::RedisConfig;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{ExtendRequest, Node, NodeFuture, Reply};
use redlock::testing::servers::{
    MemcachedServer, RedisCluster, RedisSentinels, RedisServer, ZooKeeperEnsemble,
};
use redlock::{Credentials, LockName, LocksBuilder};
use redlock_testkit::support::{
    Certificates, eventually, patient, redis_config, steady_cluster, steady_sentinels,
};
use tracing::Level;
use tracing_subscriber::fmt::format::FmtSpan;

use super::promises::Program;
use super::stalled_log::{log_in_background, on_io_thread};
use super::trap;

const PASSWORD: &str = "sesame";

pub(super) struct Callback {
    /// Has the callback, and the first of three nodes.
    pub(super) builder: LocksBuilder,
    /// Runs when the trouble has begun, and restarts that node.
    pub(super) provoke: Box<dyn Fn(&Program) + Send>,
}

impl Callback {
    fn new(builder: LocksBuilder, provoke: impl Fn(&Program) + Send + 'static) -> Self {
        Self { builder, provoke: Box::new(provoke) }
    }

    fn on_redis(builder: LocksBuilder, server: RedisServer) -> Self {
        Self::new(builder, move |_| server.restart().unwrap())
    }
}

fn log_beside(builder: LocksBuilder, restart: impl Fn() + Send + 'static) -> Callback {
    Callback::new(builder, move |program| {
        // The subscriber also writes the end of each span.
        start_log(program, Level::INFO, FmtSpan::CLOSE);
        restart();
        drop(program.lead(&program.locks.election("logged")));
    })
}

/// Installs a subscriber after the client. A background line meets the trouble first, because a
/// caller's would block.
fn start_log(program: &Program, level: Level, span_events: FmtSpan) {
    let subscriber = tracing_subscriber::fmt().with_max_level(level).with_span_events(span_events);
    tracing::subscriber::set_global_default(subscriber.with_writer(trap::writer).finish()).unwrap();
    tracing_log::LogTracer::init().unwrap();

    log_in_background(&program.locks, 1);
    eventually("that line has met the trouble", || trap::hits() > 0);
}

/// At this level, fred also logs when it is given a command.
pub(super) fn trace_log_beside_redis() -> Callback {
    let server = RedisServer::start().unwrap();
    Callback::new(patient().nodes([server.url()]), move |program| {
        start_log(program, Level::TRACE, FmtSpan::NONE);

        let watch = program.locks.nodes()[0].clone().watch(LockName::new("kept").unwrap());
        on_io_thread(&program.locks, async { drop(watch.now_or_never()) });
        server.restart().unwrap();
    })
}

pub(super) fn log_beside_redis() -> Callback {
    let server = RedisServer::start().unwrap();
    log_beside(patient().nodes([server.url()]), move || server.restart().unwrap())
}

pub(super) fn log_beside_sentinels() -> Callback {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, group.sentinel_addresses()).unwrap();
    log_beside(patient().redis(config), move || group.master().unwrap().restart().unwrap())
}

pub(super) fn log_beside_a_cluster() -> Callback {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let config = RedisConfig::cluster(cluster.addresses()).unwrap();
    log_beside(patient().redis(config), move || cluster.master(0).restart().unwrap())
}

pub(super) fn log_beside_memcached() -> Callback {
    let server = MemcachedServer::start().unwrap();
    log_beside(patient().nodes([server.url()]), move || server.restart().unwrap())
}

pub(super) fn log_beside_zookeeper() -> Callback {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    log_beside(patient().nodes([ensemble.url()]), move || ensemble.member(0).restart().unwrap())
}

pub(super) fn log_beside_etcd() -> Callback {
    let ensemble = redlock::testing::servers::EtcdEnsemble::start(1).unwrap();
    log_beside(patient().nodes([ensemble.url()]), move || ensemble.member(0).restart().unwrap())
}

pub(super) fn log_beside_a_directory() -> Callback {
    let folder = tempfile::tempdir().unwrap();
    let builder = patient().nodes([format!("file://{}/locks", folder.path().display())]);
    log_beside(builder, move || fs::rename(folder.path().join("locks"), folder.path().join("old")).unwrap())
}

fn server_with_password() -> RedisServer {
    RedisServer::options().arg("--requirepass", PASSWORD).start().unwrap()
}

pub(super) fn provider() -> Callback {
    let server = server_with_password();
    let builder = patient().nodes([server.address()]).credentials_provider(|_| async {
        // A real provider needs tokio, and several polls.
        tokio::time::sleep(Duration::from_millis(1)).await;
        trap::pass();
        std::io::Result::Ok(Credentials::new(PASSWORD))
    });

    Callback::on_redis(builder, server)
}

/// One call of the provider times out, and the library drops its future.
pub(super) fn cancelled_provider() -> Callback {
    static MUST_HANG: AtomicBool = AtomicBool::new(false);

    struct Request;

    impl Drop for Request {
        fn drop(&mut self) {
            trap::pass();
        }
    }

    let server = server_with_password();
    let builder = patient().nodes([server.address()]).credentials_provider(|_| async {
        if MUST_HANG.swap(false, Ordering::SeqCst) {
            let _request = Request;
            std::future::pending::<()>().await;
        }
        std::io::Result::Ok(Credentials::new(PASSWORD))
    });

    Callback::new(builder, move |_| {
        MUST_HANG.store(true, Ordering::SeqCst);
        server.restart().unwrap();
    })
}

pub(super) fn overrun_hook() -> Callback {
    let server = RedisServer::start().unwrap();
    Callback::new(patient().nodes([server.url()]), move |program| {
        server.restart().unwrap();

        let leadership = program.lead(&program.locks.election("hooked").on_overrun(|_| trap::pass()));
        program.steal("hooked");
        drop(block_on(leadership.extend()));
        eventually("the hook is called", || trap::hits() > 0);
    })
}

/// Lets each `open` of the file hang while the trouble lasts, as on a dead mount.
#[allow(unsafe_code, reason = "rustix has no leases of files")]
fn hang(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();

    // SAFETY: These calls take no pointer. The signal asks the holder of a lease to end it.
    unsafe { libc::signal(libc::SIGIO, libc::SIG_IGN) };
    let control = move |command, argument: i32| unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
    eventually("the file is leased", || control(libc::F_SETLEASE, libc::F_WRLCK) == 0);

    thread::spawn(move || {
        eventually("the client opens the file", || control(libc::F_GETLEASE, 0) != libc::F_WRLCK);
        trap::pass();
    });
}

/// The client must return with the last content of the file, and use up no further thread in a
/// later attempt.
fn restart_with_hung_file(server: &RedisServer, path: &Path, program: &Program) {
    hang(path);

    for _ in 0..3 {
        server.restart().unwrap();
        eventually("the client has reconnected", || {
            block_on(program.locks.nodes()[0].clone().probe()).is_ok()
        });
    }

    let threads = fs::read_dir("/proc/self/task").unwrap();
    let waits = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("wchan")).ok());
    assert!(waits.filter(|wait| wait.contains("break_lease")).count() <= 1);
}

pub(super) fn password_file() -> Callback {
    let server = server_with_password();
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    fs::write(&path, PASSWORD).unwrap();

    let builder = patient().nodes([server.address()]).password_file(&path);
    Callback::new(builder, move |program| restart_with_hung_file(&server, &path, program))
}

pub(super) fn tls_file() -> Callback {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();

    let builder = patient().redis(redis_config(&server.tls_url().unwrap()).tls(certificates.mutual()));
    Callback::new(builder, move |program| {
        restart_with_hung_file(&server, &certificates.mutual().key.unwrap(), program)
    })
}

#[derive(Debug)]
struct TroubledStore(Arc<dyn Node>);

impl NodeWrapper for TroubledStore {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.0
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        trap::pass_on_io_thread();
        self.0.clone().extend(request)
    }
}

pub(super) fn store() -> Callback {
    let server = RedisServer::start().unwrap();
    let locks = block_on(patient().nodes([server.url()]).restart_guard(false).build()).unwrap();
    Callback::on_redis(patient().node(Arc::new(TroubledStore(locks.nodes()[0].clone()))), server)
}

pub(super) fn recorder() -> Callback {
    metrics::set_global_recorder(TroubledRecorder).unwrap();

    let server = RedisServer::start().unwrap();
    Callback::on_redis(patient().nodes([server.url()]), server)
}

struct TroubledRecorder;

impl metrics::Recorder for TroubledRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        trap::pass();
        Counter::from_arc(Arc::new(Self))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Self))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Self))
    }
}

/// Implements the methods that record a value.
macro_rules! troubled {
    ($handle:ident, $value:ty, $($method:ident)+) => {
        impl $handle for TroubledRecorder {
            $(fn $method(&self, _: $value) {
                trap::pass_on_io_thread();
            })+
        }
    };
}

troubled!(CounterFn, u64, increment absolute);
troubled!(GaugeFn, f64, increment decrement set);
troubled!(HistogramFn, f64, record);
