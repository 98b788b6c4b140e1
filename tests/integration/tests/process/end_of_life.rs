//! No thread and no connection is left when the last user has gone, or when a build has failed.
//!
//! Threads belong to the whole process, so each test has a process of its own.

use std::fs;
use std::net::TcpListener;

use futures::executor::block_on;
use redlock::LocksBuilder;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::isolated;
use redlock_testkit::support::{assert_no_key_is_left, builder, connect, eventually, patient};

/// The names of the library's threads in this process.
fn threads() -> Vec<String> {
    fs::read_dir("/proc/self/task")
        .unwrap()
        // A thread may end while it is looked at.
        .filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok())
        .filter(|name| name.starts_with("redlock-"))
        .map(|name| name.trim_end().to_owned())
        .collect()
}

/// The number of connections to a server, without the one that asks.
fn clients(server: &RedisServer) -> usize {
    server.command(&["CLIENT", "LIST"]).unwrap().text().unwrap().lines().count() - 1
}

#[track_caller]
fn assert_nothing_is_left(fleet: &RedisFleet) {
    eventually("all connections are closed", || fleet.iter().all(|server| clients(server) == 0));
    eventually("all threads have ended", || threads().is_empty());
}

#[test]
fn last_drop_closes_connections_and_ends_threads() {
    isolated(|| {
        let fleet = RedisFleet::start(5).unwrap();
        let (locks, other) = (connect(&fleet), connect(&fleet));
        let guards = ["a", "b"].map(|name| block_on(locks.lock(name).acquire()).unwrap());
        assert!(fleet.iter().all(|server| clients(server) == 2));
        eventually(
            "each has an I/O thread, a side thread, their helpers and a timer, and they share the log",
            || threads().len() == 11,
        );

        drop((locks.clone(), other));
        eventually("those of the other have gone", || threads().len() == 6);

        drop(locks);
        // The guards alone keep the connections open.
        for guard in &guards {
            block_on(guard.extend()).unwrap();
        }
        assert!(fleet.iter().all(|server| clients(server) == 1));
        eventually("the guards have the threads that they need", || threads().len() == 6);

        drop(guards);
        assert_no_key_is_left(&fleet);
        assert_nothing_is_left(&fleet);
    });
}

#[test]
fn pending_releases_finish_before_the_threads_end() {
    isolated(|| {
        let fleet = RedisFleet::start(5).unwrap();
        let locks = connect(&fleet);
        fleet.server(0).pause().unwrap();
        drop(block_on(locks.lock("a").acquire()).unwrap());
        drop(locks);
        assert!(!threads().is_empty(), "a node has not confirmed yet");
        fleet.server(0).resume().unwrap();
        assert_no_key_is_left(&fleet);
        assert_nothing_is_left(&fleet);
    });
}

#[test]
fn shutdown_closes_connections_and_ends_threads() {
    isolated(|| {
        let fleet = RedisFleet::start(5).unwrap();
        let locks = connect(&fleet);
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        block_on(locks.shutdown(std::time::Duration::ZERO));
        drop(guard);
        drop(locks);
        assert_no_key_is_left(&fleet);
        assert_nothing_is_left(&fleet);
    });
}

#[test]
fn a_build_that_fails_or_is_dropped_leaves_nothing_behind() {
    isolated(|| {
        let fleet = RedisFleet::start(3).unwrap();
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let silent = format!("redis://{}", silent.local_addr().unwrap());
        let guarded = RedisServer::options().arg("--requirepass", "x").start().unwrap();
        let duplicate = format!("redis://localhost:{}", fleet.server(0).port());

        let with = |url: &str| builder(&fleet).nodes([url]);
        let bad: [LocksBuilder; 6] = [
            with(&fleet.server(0).url()),
            with(&duplicate).quorum(4),
            with(&format!("redis://{}", guarded.address())).quorum(4),
            with("not an address"),
            with(&silent).quorum(4),
            builder(&fleet).ttl(std::time::Duration::ZERO),
        ];

        for builder in bad {
            block_on(builder.build()).unwrap_err();
            assert_nothing_is_left(&fleet);
        }

        for polls in [1, 2] {
            let mut build =
                Box::pin(patient().restart_guard(false).nodes(fleet.urls()).nodes([&silent]).build());
            for _ in 0..polls {
                assert!(futures::FutureExt::now_or_never(&mut build).is_none());
            }
            drop(build);
            assert_nothing_is_left(&fleet);
        }
    });
}

#[test]
fn overrun_hooks_share_one_thread_that_ends_with_the_client() {
    isolated(|| {
        let locks = block_on(patient().memory().build()).unwrap();
        let lead = |name| block_on(locks.election(name).on_overrun(|_| ()).campaign()).unwrap();
        let leaderships = ["a", "b", "c"].map(lead);
        eventually("there is one more thread than usual", || threads().len() == 7);

        drop((leaderships, locks));
        eventually("all threads have ended", || threads().is_empty());
    });
}

#[test]
fn credentials_provider_leaves_no_thread_behind() {
    isolated(|| {
        let fleet = RedisFleet::start_with(3, &RedisServer::options().arg("--requirepass", "x")).unwrap();
        let provider = |_| async { std::io::Result::Ok(redlock::Credentials::new("x")) };
        let builder = patient().nodes(fleet.iter().map(RedisServer::address)).credentials_provider(provider);

        let _locks = block_on(builder.init()).unwrap();
        eventually("only the usual threads are left", || threads().len() == 6);
    });
}
