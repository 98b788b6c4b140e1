//! Whole replies that are lost, repeated or swapped on a busy connection. No request gets the
//! result of another.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use redlock::Protections;
use redlock::backend::redis::{RedisClusterNode, RedisConfig, RedisNode};
use redlock::node::{
    Effect, Node, NodeError, NodeErrorKind, OwnerId, PeriodRequest, PeriodScope, ReleaseRequest, Reply,
};
use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock_testkit::asking::{acquisition, extension, is_granted, name, owner};
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::network::{Network, Proxy, SentinelGroup};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{
    CONNECT_TIMEOUT, LIMIT, eventually, redis_config, steady_cluster, steady_sentinels,
};

use crate::hostile::{cases, ends, environment};

/// The names `held-0` and so on are held by the owner with their number, and have a period record
/// of that version.
const HELD: u8 = 4;
const RIVAL: u8 = 99;
const FAULTS: [Treatment; 3] = [Treatment::Lose, Treatment::Repeat, Treatment::Swap];

fn fill(server: &RedisServer) {
    for number in 0..HELD {
        let (key, record) = (format!("redlock:held-{number}"), format!("1 {number:017} 1 2 3 a"));
        server.command(&["SET", &key, &owner(number).to_hex(), "PX", "600000"]).unwrap();
        server.command(&["SET", &format!("#redlock:aux:period:{{{key}}}"), &record]).unwrap();
    }
}

/// Makes a request of one of seven kinds. Returns whether its result is the true one.
fn ask(node: &Arc<dyn Node>, kind: u8, number: u8) -> BoxFuture<'static, Result<bool, NodeError>> {
    static FREE_NAMES: AtomicUsize = AtomicUsize::new(0);
    let (node, held) = (Arc::clone(node), format!("held-{number}"));
    let holder = Some(OwnerId::of_stored(owner(number).to_hex().as_bytes()));
    let names_holder = move |reply| matches!(reply, Reply::Refused(refusal) if refusal.owner == holder);
    let grants = |reply| matches!(reply, Reply::Granted(_));
    async move {
        Ok(match kind {
            0 => grants(
                node.acquire(acquisition(FREE_NAMES.fetch_add(1, SeqCst).to_string(), 1, 1_000)).await?,
            ),
            1 => names_holder(node.acquire(acquisition(held, RIVAL, 1_000)).await?),
            2 => grants(node.extend(extension(held, number, 1_000)).await?),
            3 => names_holder(node.extend(extension(held, RIVAL, 1_000)).await?),
            4 => !node.release(ReleaseRequest::new(name(held), owner(RIVAL), None)).await?.was_held,
            5 => node.inspect(name(held)).await?.owner == holder,
            _ => node
                .period(PeriodScope::OwnPrefix, PeriodRequest::read(name(held)))
                .await?
                .is_some_and(|it| it.version() == u64::from(number)),
        })
    }
    .boxed()
}

/// Runs random requests whose replies get random faults.
fn try_streams(count: u32, proxy: &Proxy, start: impl Fn() -> Arc<dyn Node>) -> Result<(), String> {
    let (env, failures) = (environment(), Mutex::new(Vec::new()));
    let treatment = prop_oneof![3 => Just(Treatment::Pass), 1 => prop::sample::select(FAULTS.to_vec())];
    let streams =
        (vec((0..8_u8, 0..HELD), 2..16), vec(treatment, 0..11), prop::sample::select(FAULTS.to_vec()));
    let run = TestRunner::new(Config { max_shrink_iters: 0, ..cases(count) }).run(
        &streams,
        |(asked, treatments, last_fault)| {
            proxy.be_honest();
            let node = start();
            eventually("it is connected", || ends(&env, "asking", ask(&node, 5, 0)).is_ok());
            let treatments = Mutex::new(treatments.into_iter().chain([last_fault]));
            let fault = proxy.falsify(move |request| match is(request, "EVALSHA") || is(request, "GET") {
                true => treatments.lock().unwrap().next().unwrap_or(Treatment::Pass),
                false => Treatment::Pass,
            });

            // Concurrent requests share a batch, so one burst may end before the first fault.
            let start = Instant::now();
            while !fault.has_fired() {
                prop_assert!(start.elapsed() < LIMIT, "no request has met a fault");
                for result in ends(
                    &env,
                    "asking",
                    join_all(asked.iter().map(|&(kind, number)| ask(&node, kind, number))),
                ) {
                    match result {
                        Ok(is_true) => prop_assert!(is_true, "a request got another's result"),
                        Err(error) => failures.lock().unwrap().push(error),
                    }
                }
            }
            Ok(())
        },
    );
    run.map_err(|error| error.to_string())?;
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.iter().any(|error| error.detail.contains("omitted, repeated or swapped")),
        "{failures:?}"
    );
    for error in failures {
        let is_open = (error.kind, error.effect) == (NodeErrorKind::Disconnected, Effect::Unknown);
        assert!(is_open || error.kind == NodeErrorKind::Unreachable, "{error}");
    }
    Ok(())
}

fn on_one_server(count: u32, server: &RedisServer, protections: Protections) -> Result<(), String> {
    let network = Network::start(&[server.address()], 1).unwrap();
    let (proxy, env) = (network.proxy(0, 0), environment());
    let config = redis_config(&server.url().replace(&server.address(), &proxy.reached_at()));
    fill(server);
    try_streams(count, proxy, || RedisNode::start(config.clone(), Arc::clone(&env), protections).unwrap())
}

on_every_redis!(no_request_gets_the_result_of_another);

fn no_request_gets_the_result_of_another(redis: RedisKind) {
    on_one_server(40, &redis.options().start().unwrap(), Protections::default()).unwrap();
}

#[test]
fn results_are_mixed_up_without_call_ids() {
    let (server, without) = (RedisServer::start().unwrap(), Protections::without("reply_id").unwrap());
    let error = on_one_server(200, &server, without).unwrap_err();
    assert!(error.contains("another's result"), "{error}");
}

#[test]
fn cluster_gives_no_request_the_result_of_another() {
    let cluster = steady_cluster(RedisCluster::start(1).unwrap());
    let network = Network::start(&[cluster.master(0).address()], 1).unwrap();
    let (proxy, env) = (network.proxy(0, 0), environment());

    // Otherwise clients would bypass the proxy.
    let address = proxy.reached_at();
    let (_, port) = address.split_once(':').unwrap();
    cluster.master(0).command(&["CONFIG", "SET", "cluster-announce-port", port]).unwrap();

    let config = RedisConfig::cluster([proxy.reached_at()]).unwrap().connect_timeout(CONNECT_TIMEOUT);
    let start = || RedisClusterNode::start(config.clone(), Arc::clone(&env), Protections::default()).unwrap();
    fill(cluster.master(0));
    try_streams(10, proxy, || start()).unwrap();
}

#[test]
fn sentinel_gives_no_request_the_result_of_another() {
    let sentinels = steady_sentinels(RedisSentinels::start().unwrap());
    let group = SentinelGroup::of(&sentinels);
    let network = Network::start_with_sentinels([127, 0, 0, 1].into(), &group, 1).unwrap();
    let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, network.reached_at(0)).unwrap();
    let (config, env) = (config.connect_timeout(CONNECT_TIMEOUT), environment());
    let start = || RedisNode::start(config.clone(), Arc::clone(&env), Protections::default()).unwrap();
    fill(sentinels.server(0));
    try_streams(10, network.proxy(0, 0), || start()).unwrap();
}

#[test]
fn fault_in_a_handshake_costs_one_attempt() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let start =
        |url: String| RedisNode::start(redis_config(&url), Arc::clone(&env), Protections::default()).unwrap();
    let truth = ends(&env, "connecting", start(real.url()).probe()).unwrap().instance;

    // The replies to the login, and to the first commands with their echoes.
    for (position, fault) in (0..7).flat_map(|position| FAULTS.map(|fault| (position, fault))) {
        let what = format!("{fault:?} at {position}");
        let server = HostileServer::before(&real);
        let requests = AtomicUsize::new(0);
        let logins = Arc::new(AtomicUsize::new(0));
        let counted_logins = Arc::clone(&logins);
        server.behave(move |request| {
            if is(request, "PING") {
                return Treatment::Pass;
            }

            counted_logins.fetch_add(usize::from(is(request, "AUTH")), SeqCst);
            if requests.fetch_add(1, SeqCst) == position { fault.clone() } else { Treatment::Pass }
        });

        let node = start(server.url());
        let error = ends(&env, &what, Arc::clone(&node).probe()).err();
        assert!(error.as_ref().is_none_or(|error| error.kind.is_transient()), "{what}: {error:?}");
        eventually(&what, || {
            ends(&env, &what, Arc::clone(&node).probe()).is_ok_and(|it| it.instance == truth)
        });
        assert_eq!(logins.load(SeqCst), 2, "{what}: each attempt logs in once");
    }
}

#[test]
fn error_of_the_next_request_hides_no_grant() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    let node =
        RedisNode::start(redis_config(&server.url()), Arc::clone(&env), Protections::default()).unwrap();
    ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
    real.command(&["RPUSH", "#redlock:aux:period:{redlock:list}", "a"]).unwrap();
    server.behave(
        |request| if request.contains(&"redlock:a".to_owned()) { Treatment::Lose } else { Treatment::Pass },
    );
    let granted = Arc::clone(&node).acquire(acquisition("a", 1, 60_000));
    let refused = Arc::clone(&node).period(PeriodScope::OwnPrefix, PeriodRequest::read(name("list")));
    let (vote, _) = ends(&env, "asking", futures::future::join(granted, refused));
    assert_eq!(vote.unwrap_err().effect, Effect::Unknown);
    eventually("it is connected again", || {
        is_granted(&ends(&env, "acquiring", Arc::clone(&node).acquire(acquisition("b", 1, 60_000))))
    });
}

#[test]
fn watch_gets_no_reply_about_another_key() {
    let (real, env) = (RedisServer::start().unwrap(), environment());
    let server = HostileServer::before(&real);
    fill(&real);

    for fault in FAULTS {
        let node =
            RedisNode::start(redis_config(&server.url()), Arc::clone(&env), Protections::default()).unwrap();
        ends(&env, "connecting", Arc::clone(&node).probe()).unwrap();
        ends(&env, "watching", Arc::clone(&node).watch(name("held-1"))).map(drop).unwrap();

        let what = format!("{fault:?}");
        server.behave(move |request| match request.contains(&"redlock:free".to_owned()) {
            true => fault.clone(),
            false => Treatment::Pass,
        });

        let watches = ["free", "held-0"].map(|lock| Arc::clone(&node).watch(name(lock)));
        let error = ends(&env, &what, join_all(watches)).pop().unwrap().map(drop).expect_err(&what);
        assert!(error.detail.contains("omitted, repeated or swapped a reply"), "{what}: {error}");
        eventually(&what, || ends(&env, &what, Arc::clone(&node).watch(name("held-0"))).is_ok());
    }
}
