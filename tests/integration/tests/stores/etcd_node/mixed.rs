//! A quorum of different stores.

use redlock::testing::servers::RedisFleet;

use super::*;

#[test]
fn tokens_rise_with_redis_or_etcd_down() {
    let (redis, ensemble) = (RedisFleet::start(2).unwrap(), EtcdEnsemble::start(1).unwrap());
    let nodes: Vec<_> = redis.urls().into_iter().chain([ensemble.url()]).collect();
    // A Redis that was restarted would not vote for the longest TTL.
    let builder = patient().nodes(nodes).restart_guard(false);
    let locks = block_on(builder.ttl(millis(30_000)).build()).unwrap();

    let mut last = None;
    let mut turn = |when: &str| {
        let guard = block_on(locks.lock("a").wait_at_most(millis(20_000)).acquire()).unwrap();
        assert!(guard.fencing_token() > last, "{when}: {:?} after {last:?}", guard.fencing_token());
        last = guard.fencing_token();
        block_on(guard.release()).unwrap();
    };

    turn("with all");
    redis.server(0).kill();
    turn("without a Redis");
    redis.server(0).restart().unwrap();
    turn("with all again");
    ensemble.member(0).kill();
    turn("without etcd");
    ensemble.member(0).restart().unwrap();
    redis.server(1).kill();
    turn("with etcd again, without another Redis");
}
