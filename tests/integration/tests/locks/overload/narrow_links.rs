//! A client with the default settings saturates its links to Redis.

use std::time::Duration;

use futures::future::try_join_all;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{Leadership, Lock, Locks};
use redlock_testkit::network::{Network, Protocol};
use redlock_testkit::support::{LIMIT, LONG, assert_no_key_is_left};
use tokio::time::{interval, sleep};

/// Bytes a second, which are enough for about 1,000 cycles.
const BANDWIDTH: u32 = 400_000;
/// Half of the round trip.
const DELAY: Duration = Duration::from_millis(40);
const LEADER_TTL: Duration = Duration::from_secs(4);

struct Fixture {
    leader: Leadership,
    locks: Locks,
    _network: Network,
    fleet: RedisFleet,
}

impl Fixture {
    /// The first `near` of three nodes have no delay and no limit.
    async fn start(near: usize) -> Self {
        let fleet = RedisFleet::start(3).unwrap();
        let addresses: Vec<_> = fleet.iter().map(RedisServer::address).collect();
        let network = Network::start_for(Protocol::Bytes, &addresses, 1).unwrap();
        for way in network.proxies().skip(near) {
            way.delay(Some(DELAY..DELAY), 0);
            way.limit_bandwidth(BANDWIDTH);
        }
        let proxies = fleet.iter().zip(network.reached_at(0));
        let urls = proxies.map(|(server, proxy)| server.url().replace(&server.address(), &proxy));
        let locks = Locks::builder().nodes(urls).max_ttl(LONG).wait_at_most(LIMIT).init().await.unwrap();
        let leader = locks.election("leader").ttl(LEADER_TTL).campaign().await.unwrap();
        Self { leader, locks, _network: network, fleet }
    }

    fn lock(&self, index: usize) -> Lock {
        self.locks.lock(format!("name-{index}")).ttl(LONG)
    }

    async fn assert_recovers(mut self) {
        sleep(LEADER_TTL).await;
        assert!(self.leader.term().is_valid(), "the leader was lost");
        assert!(self.locks.lock("free").try_acquire().await.unwrap().is_some());
        self.leader.resign().await.unwrap();
        assert_no_key_is_left(&self.fleet);
    }
}

/// Starts `rate` tasks a second for five seconds, and returns their results.
async fn offer<F: Future<Output: Send> + Send + 'static>(
    rate: usize,
    call: impl Fn(usize) -> F,
) -> Vec<F::Output> {
    let (mut tasks, mut ticks) = (Vec::new(), interval(Duration::from_secs(1) / rate as u32));
    for index in 0..5 * rate {
        ticks.tick().await;
        tasks.push(tokio::spawn(call(index)));
    }
    try_join_all(tasks).await.unwrap()
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn dropped_guards_cost_no_lock() {
    let fixture = Fixture::start(0).await;
    drop(try_join_all((0..8_000).map(|index| fixture.lock(index).acquire())).await.unwrap());
    fixture.assert_recovers().await;
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn death_of_a_near_node_costs_no_lock() {
    let fixture = Fixture::start(2).await;
    // Long names saturate the far link with little CPU time.
    offer(800, |index| {
        let call = fixture.locks.lock(format!("{index:0>500}")).ttl(LONG).acquire();
        async { drop(call.await.unwrap()) }
    })
    .await;
    fixture.fleet.server(0).kill();
    drop(fixture.lock(usize::MAX).wait_at_most(LEADER_TTL / 2).acquire().await.unwrap());
    fixture.assert_recovers().await;
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn free_pairs_are_served_or_overloaded() {
    let fixture = Fixture::start(0).await;
    let mut served = Vec::new();
    // Long names limit the links to about 170 pairs a second, so the callers need little CPU time.
    for rate in [100, 500] {
        let results = offer(rate, |index| {
            let name = |part| format!("{:0>200}", 10 * rate + 2 * index + part);
            let lock = |part| fixture.locks.lock(name(part)).ttl(LONG).wait_at_most(Duration::from_secs(1));
            let call = Lock::acquire_each([0, 1].map(lock));
            async { call.await.inspect_err(|error| assert!(error.is_overloaded(), "{error}")).is_ok() }
        });
        served.push(results.await.into_iter().filter(|&is_served| is_served).count());
    }
    assert!(served[0] > 0 && served[1] >= served[0], "more load has lowered the throughput: {served:?}");
    assert!(served[1] < 2_000, "the links were not overloaded: {served:?}");
    fixture.assert_recovers().await;
}
