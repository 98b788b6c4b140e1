//! A client's first wait does not depend on its connection for wake-ups. All users have only the
//! documented permissions.

use std::any::Any;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::executor::block_on;
use futures::future::{join_all, try_join_all};
use redlock::backend::redis::RedisConfig;
use redlock::node::{Blocker, Node, NodeFuture, QueuePlace, Ticket, Watch};
use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock::{LockGuard, Locks, LocksBuilder};
use redlock_testkit::asking::name;
use redlock_testkit::network::{Barrier, Network, Protocol, SentinelGroup, Stage};
use redlock_testkit::support::{
    Certificates, LONG, eventually, patient, redis_config, steady_cluster, steady_sentinels,
};

use super::watched::waiter;

const ROUND_TRIP: Duration = Duration::from_millis(200);

/// One node behind a proxy.
struct Layout {
    network: Network,
    config: RedisConfig,
    _servers: Box<dyn Any>,
}

impl Layout {
    fn server() -> Self {
        let server = RedisServer::start().unwrap();
        let network = Network::start(&[server.address()], 1).unwrap();
        let config = redis_config(&server.url().replace(&server.address(), &network.reached_at(0)[0]));
        Self { network, config, _servers: Box::new(server) }
    }

    fn tls() -> Self {
        let files = Certificates::new();
        let server = RedisServer::options().tls(files.server(false)).start().unwrap();
        let url = server.tls_url().unwrap();
        let (_, address) = url.split_once('@').unwrap();

        let network = Network::start_for(Protocol::Bytes, &[address.to_owned()], 1).unwrap();
        let config = redis_config(&url.replace(address, &network.reached_at(0)[0])).tls(files.trusting());
        Self { network, config, _servers: Box::new((server, files)) }
    }

    fn sentinel() -> Self {
        let group = steady_sentinels(RedisSentinels::start().unwrap());
        let network =
            Network::start_with_sentinels(Ipv4Addr::LOCALHOST, &SentinelGroup::of(&group), 1).unwrap();
        let config = RedisConfig::sentinel(RedisSentinels::MASTER_NAME, network.reached_at(0)).unwrap();

        group.servers().for_each(|server| add_user(server, &config.acl_rule()));
        Self { network, config: config.login("waiter", "pw"), _servers: Box::new(group) }
    }

    fn cluster() -> Self {
        let cluster = steady_cluster(RedisCluster::start(1).unwrap());
        let network = Network::start(&cluster.addresses(), 1).unwrap();
        let config = RedisConfig::cluster(network.reached_at(0)).unwrap();

        // Otherwise clients would bypass the proxy.
        let proxy = network.proxy(0, 0).reached_at();
        let (_, port) = proxy.split_once(':').unwrap();
        cluster.master(0).command(&["CONFIG", "SET", "cluster-announce-port", port]).unwrap();

        add_user(cluster.master(0), &format!("{} +cluster|slots", config.acl_rule()));
        Self { network, config: config.login("waiter", "pw"), _servers: Box::new(cluster) }
    }

    fn builder(&self) -> LocksBuilder {
        let builder = patient().restart_guard(false).ttl(LONG).connect_timeout(LONG);
        builder.redis(self.config.clone().connect_timeout(LONG))
    }

    fn client(&self) -> Locks {
        block_on(self.builder().build()).unwrap()
    }

    /// Keeps connections for wake-ups from opening, until the result is dropped.
    fn stall_wakeups(&self) -> Arc<Barrier> {
        let barrier = Arc::new(Barrier::default());
        let weak = Arc::downgrade(&barrier);
        self.network.observe(move |message| {
            let barrier = weak.upgrade()?;
            (message.command.name == "HELLO").then(|| barrier.hold())
        });
        barrier
    }

    /// Counts the replies to reads on the connections for votes. They wait until `barrier` is
    /// dropped.
    fn count_reads(&self, barrier: Weak<Barrier>) -> impl Fn() -> usize + use<> {
        let reads = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&reads);
        self.network.observe(move |message| {
            if message.command.name != "PTTL" || message.reply.is_none() || message.stage != Stage::Received {
                return None;
            }

            counter.fetch_add(1, Ordering::SeqCst);
            Some(barrier.upgrade()?.hold())
        });
        move || reads.load(Ordering::SeqCst)
    }
}

fn add_user(server: &RedisServer, rule: &str) {
    let command: Vec<_> =
        ["ACL", "SETUSER", "waiter", "on", ">pw"].into_iter().chain(rule.split(' ')).collect();
    server.command(&command).unwrap();
}

fn node(locks: &Locks) -> Arc<dyn Node> {
    Arc::clone(&locks.nodes()[0])
}

/// The release just misses a read, which is the worst case.
fn assert_next_read_finds_the_release(layout: &Layout) {
    let holder = layout.client();
    let guard = block_on(holder.lock("a").acquire()).unwrap();
    // This client makes no attempt unless a watch completes.
    let locks = block_on(layout.builder().wait_queue(false).acquire_interval(LONG).build()).unwrap();
    let stall = layout.stall_wakeups();
    let replies = Arc::new(Barrier::default());
    let reads = layout.count_reads(Arc::downgrade(&replies));

    let waiter = waiter(&locks);
    eventually("the waiter has read the key", || reads() == 1);
    replies.fault().wait();
    stall.fault().wait();
    block_on(guard.release()).unwrap();
    drop(replies);

    eventually("the waiter has the lock", || waiter.is_finished());
    assert!(waiter.join().unwrap().is_valid());
    assert_eq!(reads(), 2);
}

#[test]
fn next_read_finds_the_release_on_a_server() {
    assert_next_read_finds_the_release(&Layout::server());
}

#[test]
fn next_read_finds_the_release_behind_sentinels() {
    assert_next_read_finds_the_release(&Layout::sentinel());
}

#[test]
fn next_read_finds_the_release_in_a_cluster() {
    assert_next_read_finds_the_release(&Layout::cluster());
}

#[test]
fn next_read_finds_that_a_blocker_has_left() {
    let layout = Layout::server();
    let holder = layout.client();
    let locks = layout.client();
    let stall = layout.stall_wakeups();
    let ahead = QueuePlace::new(name("a"), Ticket::new(1, 0));

    for blocker in [Blocker::Waiter(ahead.clone()), Blocker::Holder(name("a")), Blocker::Writer(name("a"))] {
        let guard = block_on(holder.lock("a").acquire()).unwrap();
        let replies = Arc::new(Barrier::default());
        let reads = layout.count_reads(Arc::downgrade(&replies));
        let mut watches = [node(&locks).watch_blocker(blocker)];
        poll_until(&mut watches, || reads() == 1);
        replies.fault().wait();
        stall.fault().wait();

        block_on(guard.release()).unwrap();
        block_on(node(&holder).leave_queue(ahead.clone())).unwrap();
        drop(replies);

        block_on(block_on(&mut watches[0]).unwrap()).unwrap();
        assert_eq!(reads(), 2);
    }
}

/// Drives watches, which must not become active meanwhile.
fn poll_until(watches: &mut [NodeFuture<Watch>], condition: impl Fn() -> bool) {
    eventually("the watches have read their keys", || {
        assert!(watches.iter_mut().all(|watch| watch.now_or_never().is_none()));
        condition()
    });
}

#[test]
fn reads_are_bounded_and_end_with_the_opening() {
    const MAX_READS: usize = 32 * 16;
    let layout = Layout::server();
    let locks = layout.client();
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    let stall = layout.stall_wakeups();
    let reads = layout.count_reads(Weak::new());

    let mut watches: Vec<_> = (0..100).map(|_| node(&locks).watch(name("a"))).collect();
    poll_until(&mut watches, || reads() >= MAX_READS);
    stall.fault().wait();

    drop(stall);
    let mut active = block_on(try_join_all(watches)).unwrap();
    active.push(block_on(node(&locks).watch(name("a"))).unwrap());
    assert!(active.iter_mut().all(|watch| watch.now_or_never().is_none()));

    block_on(guard.release()).unwrap();
    block_on(try_join_all(active)).unwrap();
    assert_eq!(reads(), MAX_READS);
}

#[derive(Debug, Clone, Copy)]
enum Role {
    Writer,
    Reader,
    Permit,
}

impl Role {
    async fn acquire(self, locks: &Locks, name: &str) -> LockGuard {
        match self {
            Self::Writer => locks.lock(name).acquire().await.unwrap(),
            Self::Reader => locks.lock(name).shared().acquire().await.unwrap(),
            Self::Permit => locks.semaphore(name, 1).acquire().await.unwrap().into_guard(),
        }
    }
}

/// The round trips from a release to the grant for a new client, which has called `hold` before the
/// release.
async fn handover(layout: &Layout, holder: &Locks, roles: (Role, Role), hold: Duration) -> f64 {
    let name = format!("{roles:?} {hold:?}");
    let locks = layout.builder().build().await.unwrap();
    if layout.config.address().starts_with("sentinel:") {
        // The proxy gives the replicas other addresses than their master lists, so a client's first
        // grant asks them.
        locks.lock(format!("free {name}")).acquire().await.unwrap().finish().await;
    }
    let guard = roles.0.acquire(holder, &name).await;

    let releasing = async {
        tokio::time::sleep(hold).await;
        drop(guard);
        Instant::now()
    };
    let acquiring = roles.1.acquire(&locks, &name).map(|_guard| Instant::now());
    let (released, acquired) = tokio::join!(releasing, acquiring);
    (acquired - released).div_duration_f64(ROUND_TRIP)
}

async fn assert_handovers_within(limit: u32, layout: Layout) {
    use Role::{Permit, Reader, Writer};

    let holder = layout.builder().build().await.unwrap();
    layout.network.proxy(0, 0).delay(Some(ROUND_TRIP / 2..ROUND_TRIP / 2), 0);

    for roles in [(Writer, Writer), (Writer, Reader), (Reader, Writer), (Permit, Permit)] {
        // One release falls into each round trip of the opening.
        let holds = (0..9).map(|round_trips| ROUND_TRIP * round_trips + ROUND_TRIP * 3 / 4);
        let round_trips = join_all(holds.map(|hold| handover(&layout, &holder, roles, hold))).await;
        println!("{roles:?}: {round_trips:.1?}");

        // Timers and CPU time add a fraction.
        assert!(round_trips.iter().all(|count| count.round() <= f64::from(limit)));
    }
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn handover_is_prompt_on_a_server() {
    assert_handovers_within(3, Layout::server()).await;
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn handover_is_prompt_with_tls() {
    assert_handovers_within(3, Layout::tls()).await;
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn handover_is_prompt_behind_sentinels() {
    // Behind sentinels, a check for a failover follows each grant.
    assert_handovers_within(3 + 1, Layout::sentinel()).await;
}

#[tokio::test]
#[ignore = "second tier: needs real time"]
async fn handover_is_prompt_in_a_cluster() {
    assert_handovers_within(3, Layout::cluster()).await;
}
