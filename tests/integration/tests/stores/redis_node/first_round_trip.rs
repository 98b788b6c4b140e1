//! A new client that checks its server in one round trip, because an earlier client has loaded the
//! scripts. `cold_start` in the command's tests counts the round trips.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use redlock::{BuildError, Locks, LocksBuilder};
use redlock_testkit::network::{Barrier, Network, Stage};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{LONG, eventually, patient};

use super::*;

on_every_redis!(
    later_client_has_the_findings_of_the_first,
    refused_login_is_named,
    server_without_scripts_grants_a_single_attempt,
    scripts_of_an_earlier_marker_do_not_fail_a_single_attempt,
    restart_in_the_round_trip_gives_no_second_holder,
    takeover_in_the_round_trip_is_detected,
    flush_in_the_round_trip_gives_no_second_holder,
);

fn client(url: impl Into<String>) -> LocksBuilder {
    patient().nodes([url.into()]).max_ttl(LONG)
}

/// A server with a marker and the scripts.
fn initialised(redis: RedisKind) -> (RedisServer, Locks) {
    let server = redis.options().start().unwrap();
    let first = block_on(client(server.url()).init()).unwrap();
    (server, first)
}

fn grants(locks: &Locks) -> bool {
    matches!(block_on(locks.lock("a").try_acquire()), Ok(Some(_)))
}

/// The findings for which a strict client refuses to start.
fn objections(url: &str) -> Vec<String> {
    match block_on(client(url).strict(true).build()) {
        Ok(_) => Vec::new(),
        Err(BuildError::Preflight { findings }) => findings.iter().map(ToString::to_string).collect(),
        Err(error) => panic!("{error}"),
    }
}

fn later_client_has_the_findings_of_the_first(redis: RedisKind) {
    let changes: [&[&str]; 8] = [
        &["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"],
        &["CONFIG", "SET", "maxmemory", "100mb"],
        &["ACL", "SETUSER", "locker", "+config|get"],
        &["ACL", "SETUSER", "locker", "+acl|getuser"],
        &["ACL", "SETUSER", "locker", "-pexpire"],
        &["ACL", "SETUSER", "locker", "-set"],
        &["CONFIG", "SET", "min-replicas-to-write", "1"],
        &["ACL", "SETUSER", "default", "-config"],
    ];
    let (server, _) = initialised(redis);

    // Preflight treats this address as remote, and then also examines the default user.
    let remote = server.url().replace("127.0.0.1", "0.0.0.0");
    let with_password = server.admin_url().replace("redis://", "redis://:unused@");
    let mut seen = String::new();
    for change in changes {
        say(&server, change);
        for url in [&server.url(), &remote, &server.admin_url(), &with_password] {
            say(&server, &["SCRIPT", "FLUSH"]);
            let first = objections(url);
            assert_eq!(objections(url), first, "{change:?}");
            seen += &first.concat();
        }
    }

    for word in ["keeps nothing on disk", "allkeys-lru", "password", "min-replicas-to-write"] {
        assert!(seen.contains(word), "no finding has {word}: {seen}");
    }
}

#[test]
fn reader_with_the_settings_of_trust_aof_leaves_nothing_in_the_acl_log() {
    let server = RedisServer::start().unwrap();
    block_on(client(server.url()).init()).unwrap();
    block_on(client(server.url()).trust_aof(true).inspector()).unwrap();

    let log = server.command(&["ACL", "LOG"]).unwrap();
    assert!(matches!(&log, Reply::Array(entries) if entries.is_empty()), "{log:?}");
}

#[test]
fn first_query_waits_for_a_distant_node_that_decides_it() {
    let fleet = redlock::testing::servers::RedisFleet::start(3).unwrap();
    let distant = Route::to(fleet.server(2));
    let urls = [fleet.server(0).url(), fleet.server(1).url(), distant.url.clone()];
    let builder = patient().nodes(urls).max_ttl(LONG);

    let holder = block_on(builder.clone().init()).unwrap();
    for node in &holder.nodes()[1..] {
        assert!(is_granted(&acquire(node, "a", 1, 60_000)));
    }
    drop(holder);

    let delay = Duration::from_millis(100);
    distant.network.proxy(0, 0).delay(Some(delay..delay), 0);
    let view = block_on(block_on(builder.inspector()).unwrap().look("a")).unwrap();
    assert!(view.holder().is_some(), "{view:?}");
}

fn refused_login_is_named(redis: RedisKind) {
    let server = redis.options().arg("--requirepass", "secret").start().unwrap();
    let address = server.address();
    block_on(client(format!("redis://:secret@{address}")).init()).unwrap();

    // `trustAof` and another database make the longest handshake.
    for (database, trusts_aof) in [(0, false), (1, true)] {
        for (login, reason) in [("", "NOAUTH"), (":wrong@", "WRONGPASS")] {
            let builder = client(format!("redis://{login}{address}/{database}")).trust_aof(trusts_aof);
            let error = block_on(builder.build()).unwrap_err();
            assert!(matches!(error, BuildError::Misconfigured { .. }), "{error}");
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}

fn server_without_scripts_grants_a_single_attempt(redis: RedisKind) {
    let (server, _) = initialised(redis);
    say(&server, &["SCRIPT", "FLUSH"]);

    // A node repeats no acquire, so the handshake must have loaded the scripts.
    let locks = block_on(client(server.url()).build()).unwrap();
    assert!(is_granted(&acquire(&locks.nodes()[0], "a", 1, 1_000)));
}

fn scripts_of_an_earlier_marker_do_not_fail_a_single_attempt(redis: RedisKind) {
    let (server, _) = initialised(redis);

    // The floor is the tenth field. This stands for a client that dies after changing it.
    let marker = say(&server, &["GET", "#redlock:marker"]);
    let mut fields: Vec<_> = marker.split(' ').map(str::to_owned).collect();
    fields[9] = (fields[9].parse::<u64>().unwrap() + 1).to_string();
    say(&server, &["SET", "#redlock:marker", &fields.join(" ")]);

    assert!(grants(&block_on(client(server.url()).build()).unwrap()));
}

/// A proxy to one server.
struct Route {
    network: Network,
    url: String,
}

impl Route {
    /// Uses the default user, because a login does not carry over to another server.
    fn to(server: &RedisServer) -> Self {
        let network = Network::start(&[server.address()], 1).unwrap();
        let url = format!("redis://{}", network.proxy(0, 0).reached_at());
        Self { network, url }
    }

    /// Builds a client. `fault` runs when the server has answered the first round trip up to the
    /// first command with this argument.
    fn build_with(
        &self,
        builder: LocksBuilder,
        argument: &'static str,
        fault: impl FnOnce(),
    ) -> Result<Locks, BuildError> {
        let barrier = Arc::new(Barrier::default());
        let unanswered = Arc::new(AtomicUsize::new(0));
        let is_held = Arc::new(AtomicBool::new(false));

        let observed = (Arc::downgrade(&barrier), Arc::clone(&unanswered), Arc::clone(&is_held));
        self.network.observe(move |message| {
            let (barrier, unanswered, is_held) = &observed;
            let barrier = barrier.upgrade()?;
            match (&message.reply, message.stage) {
                (None, Stage::Received) if is_held.load(SeqCst) => {}
                (None, Stage::Received) if message.command.arguments.iter().any(|word| word == argument) => {
                    is_held.store(true, SeqCst);
                    return Some(barrier.hold());
                }
                (None, Stage::Received) => drop(unanswered.fetch_add(1, SeqCst)),
                (Some(_), Stage::Forwarded) => drop(unanswered.fetch_sub(1, SeqCst)),
                _ => {}
            }
            None
        });

        thread::scope(|scope| {
            let building = scope.spawn(|| block_on(builder.build()));
            eventually("the first part is answered", || is_held.load(SeqCst) && unanswered.load(SeqCst) == 0);
            fault();
            drop(barrier);
            building.join().unwrap()
        })
    }
}

/// Arguments of commands before the settings, and before the highest counter.
const MIDDLE: [&str; 2] = ["appendfsync", "#redlock:top"];

/// Makes the server lose a held lock in the middle of a client's first round trip.
fn assert_no_second_holder(redis: RedisKind, lose_data: fn(&RedisServer)) {
    for argument in MIDDLE {
        let (server, first) = initialised(redis);
        assert!(is_granted(&acquire(&first.nodes()[0], "a", 1, 60_000)));
        drop(first);

        let route = Route::to(&server);
        let builder = client(&route.url).start_without_quorum();
        let locks = route.build_with(builder, argument, || lose_data(&server)).unwrap();
        assert!(!grants(&locks), "{argument}");

        let is_quarantined = || say(&server, &["GET", "#redlock:marker"]).split(' ').nth(9) == Some("-");
        eventually("the server is in quarantine", is_quarantined);
        assert!(!grants(&locks), "{argument}");
    }
}

fn restart_in_the_round_trip_gives_no_second_holder(redis: RedisKind) {
    assert_no_second_holder(redis, |server| {
        server.kill();
        server.restart().unwrap();
    });
}

fn flush_in_the_round_trip_gives_no_second_holder(redis: RedisKind) {
    assert_no_second_holder(redis, |server| drop(say(server, &["FLUSHALL"])));
}

/// A proxy can hide a restart by leading the open connection to the new process.
fn takeover_in_the_round_trip_is_detected(redis: RedisKind) {
    for is_guarded in [true, false] {
        let [server, successor] = [(); 2].map(|()| redis.options().start().unwrap());
        for server in [&server, &successor] {
            block_on(client(server.url()).restart_guard(is_guarded).init()).unwrap();
        }

        let route = Route::to(&server);
        let take_over = || route.network.proxy(0, 0).lead_to(&successor.address());
        let builder = client(&route.url).restart_guard(is_guarded);
        let error = route.build_with(builder, MIDDLE[0], take_over).unwrap_err();
        assert!(error.to_string().contains("another server took over"), "{error}");
    }
}
