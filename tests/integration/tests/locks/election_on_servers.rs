//! One election on a quorum with every kind of node, all of which must agree.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::real_env;
use redlock::testing::servers::{MemcachedServer, RedisServer, ZooKeeperEnsemble};
use redlock::{LockState, LostReason, Observation};
use redlock_testkit::support::{SHORT_TTL, patient};

/// Long enough for sessions and leases that count whole seconds.
const TTL: Duration = SHORT_TTL;

/// A candidate wins, announces itself, is observed, excludes others and resigns. The next one wins,
/// stops renewing and loses.
#[test]
fn election_works_on_every_kind_of_node() {
    let (redis, memcached) = (RedisServer::start().unwrap(), MemcachedServer::start().unwrap());
    let zookeeper = ZooKeeperEnsemble::start(1).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let file = format!("file://{}", directory.path().join("locks").display());
    let etcd = redlock::testing::servers::EtcdEnsemble::start(1).unwrap();
    let urls = [redis.url(), memcached.url(), zookeeper.url(), file, etcd.url()];
    let memory = MemoryNode::new("memory", real_env().unwrap());

    let [one, other, third] = [(), (), ()].map(|()| {
        let builder = patient().restart_guard(false).ttl(TTL);
        let builder = builder.nodes(urls.iter().cloned()).node(Arc::clone(&memory) as Arc<dyn Node>);
        block_on(builder.quorum(urls.len() + 1).build()).unwrap()
    });
    let elections = [&one, &other, &third].map(|locks| locks.election("chief"));
    let mut observer = elections[2].observe().unwrap();
    assert!(matches!(block_on(observer.next()), Observation::NoLeader));
    assert_eq!(block_on(elections[2].leader()).unwrap(), None);

    let mut leadership = block_on(elections[0].campaign()).unwrap();
    assert!(block_on(elections[1].try_campaign()).unwrap().is_none());
    block_on(leadership.extend()).unwrap();
    block_on(leadership.proclaim("http://one:8080")).unwrap();
    let leader = block_on(elections[2].leader()).unwrap().unwrap();
    assert_eq!((&leader.candidate, leader.epoch), (elections[0].candidate(), leadership.epoch()));
    assert_eq!(leader.value, "http://one:8080");
    let observed = loop {
        match block_on(observer.next()) {
            Observation::Leader(observed) if observed.value == leader.value => break observed,
            Observation::Disconnected(said) => panic!("{said}"),
            _ => {}
        }
    };
    assert_eq!((&observed.candidate, observed.epoch), (&leader.candidate, leader.epoch));

    block_on(leadership.resign()).unwrap();
    assert_eq!(leadership.state(), LockState::Released);
    let next = block_on(elections[1].campaign()).unwrap();
    assert!(next.epoch() > leadership.epoch());
    let leader = block_on(elections[2].leader()).unwrap().unwrap();
    assert_eq!((&leader.candidate, leader.epoch), (elections[1].candidate(), next.epoch()));

    // Nothing is renewed from now on.
    block_on(other.shutdown(Duration::ZERO));
    let last = block_on(elections[0].campaign()).unwrap();
    assert!(last.epoch() > next.epoch());
    assert_eq!(next.state(), LockState::Lost(LostReason::Expired));
    // A loss is reported a millisecond early.
    assert!(last.acquired_at().saturating_add(Duration::from_millis(1)) >= next.valid_until());
    drop(next);
    assert_eq!(last.state(), LockState::Held, "what was lost takes nothing along");
}
