//! A process that lacks threads or file descriptors for a while.

use std::fs::{self, File};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{panic, thread};

use futures::executor::block_on;
use redlock::testing::real_env;
use redlock::testing::servers::{RedisServer, ZooKeeperEnsemble};
use redlock::{BuildError, LockName, Locks, LocksBuilder};
use redlock_testkit::isolated;
use redlock_testkit::support::{Certificates, LIMIT, eventually, patient};
use rustix::process::{Resource, Rlimit, getrlimit, getuid, setrlimit};

/// Runs a test in its own process, and fails it for a panic on any thread.
fn without_panics(body: impl FnOnce()) {
    static PANICS: AtomicUsize = AtomicUsize::new(0);
    isolated(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            PANICS.fetch_add(1, Ordering::SeqCst);
            print(panic);
        }));
        body();
        assert_eq!(PANICS.load(Ordering::SeqCst), 0);
    });
}

/// Runs work as another user than root, to whom no limit of threads applies.
#[allow(unsafe_code, reason = "rustix changes the user of one thread only")]
fn as_user<T>(work: impl FnOnce() -> T) -> T {
    if !getuid().is_root() {
        return work();
    }
    // SAFETY: The call takes no pointer.
    let switch = |user| assert_eq!(unsafe { libc::setresuid(user, user, 0) }, 0);
    switch(65_534);
    let result = panic::catch_unwind(panic::AssertUnwindSafe(work));
    switch(0);
    result.unwrap_or_else(|panic| panic::resume_unwind(panic))
}

fn limited<T>(resource: Resource, limit: u64, work: impl FnOnce() -> T) -> T {
    let usual = getrlimit(resource);
    setrlimit(resource, Rlimit { current: Some(limit), ..usual }).unwrap();
    let result = work();
    setrlimit(resource, usual).unwrap();
    result
}

fn without_threads<T>(work: impl FnOnce() -> T) -> T {
    limited(Resource::Nproc, 1, || {
        as_user(|| {
            thread::Builder::new().spawn(|| ()).unwrap_err();
            work()
        })
    })
}

fn with_descriptors<T>(free: usize, work: impl FnOnce() -> T) -> T {
    limited(Resource::Nofile, 256, || {
        let mut taken: Vec<_> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
        taken.truncate(taken.len() - free);
        work()
    })
}

/// A builder whose threads run already.
fn started() -> LocksBuilder {
    patient().restart_guard(false).env(real_env().unwrap()).start_without_quorum()
}

/// Runs a test for a Redis with a host name and a password file, and for a directory.
fn on_stores_with_files(test: impl Fn(LocksBuilder)) {
    let server = RedisServer::options().arg("--requirepass", "sesame").start().unwrap();
    let folder = as_user(|| tempfile::tempdir_in("/tmp")).unwrap();
    let password = folder.path().join("password");
    as_user(|| fs::write(&password, "sesame")).unwrap();
    test(started().nodes([format!("redis://localhost:{}", server.port())]).password_file(password));
    test(started().nodes([format!("file://{}/locks", folder.path().display())]));
}

fn assert_serves(locks: &Locks) {
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    let wakeup = block_on(locks.nodes()[0].clone().watch(LockName::new("a").unwrap())).unwrap();
    drop(guard);
    block_on(wakeup).unwrap();
    assert!(locks.election("b").health().is_ok());
}

#[test]
fn client_needs_no_new_thread() {
    without_panics(|| {
        on_stores_with_files(|builder| without_threads(|| assert_serves(&block_on(builder.build()).unwrap())))
    });
}

#[test]
fn client_outlasts_a_lack_of_descriptors() {
    without_panics(|| {
        on_stores_with_files(|builder| {
            let locks = limited(Resource::Nofile, 0, || {
                let locks = block_on(builder.build()).unwrap();
                let readiness = block_on(locks.readiness());
                assert!(!readiness.needs_people(), "{readiness}");
                assert!(readiness.to_string().contains("open files"), "{readiness}");
                locks
            });
            assert_serves(&locks);
        });
    });
}

#[test]
fn build_reports_a_shortage() {
    without_panics(|| {
        let assert_lacks = |builder: LocksBuilder| {
            let error = block_on(builder.build()).unwrap_err();
            assert!(matches!(error, BuildError::Threads(_)), "{error}");
        };
        (0..6).for_each(|free| with_descriptors(free, || assert_lacks(patient().memory())));
        without_threads(|| assert_lacks(patient().memory()));
        let (files, server) = (Certificates::new(), RedisServer::start().unwrap());
        let with_tls = started().nodes([server.url()]).tls(files.trusting());
        with_descriptors(0, || assert_lacks(with_tls));
        assert_serves(&block_on(patient().memory().build()).unwrap());
    });
}

/// ZooKeeper's client library panics, which the node catches.
#[test]
#[ignore = "second tier: needs much CPU time"]
fn zookeeper_outlasts_a_lack_of_threads() {
    isolated(|| {
        let ensemble = ZooKeeperEnsemble::start(1).unwrap();
        let builder = started().nodes([ensemble.url()]);
        let locks = without_threads(|| block_on(builder.build()).unwrap());
        eventually("the client is ready", || block_on(locks.readiness()).is_ready());
    });
}
