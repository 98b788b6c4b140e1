use super::seeds::{Seeds, Verdict};
use super::*;
use crate::backend::connection::reconnect::ConnectionState;
use crate::backend::redis::tests::server::*;
use crate::node::{Cause, Code};

/// Makes the member report a Cluster of these masters, with equal shares of the slots.
fn report(member: &FakeRedis, masters: &[&FakeRedis]) {
    let share = 16_384 / masters.len();
    let mut reply = format!("*{}\r\n", masters.len());
    for (index, master) in masters.iter().enumerate() {
        let Endpoint { host, port } = &master.address;
        reply += &format!("*3\r\n:{}\r\n:{}\r\n", index * share, (index + 1) * share - 1);
        reply += &format!("*3\r\n{}:{port}\r\n{}", bulk(host), bulk(&format!("id{port}")));
    }
    member.reply("CLUSTER SLOTS", &reply);
}

fn fail(member: &FakeRedis) {
    member.reply("CLUSTER SLOTS", "-LOADING Redis is loading the dataset in memory\r\n");
}

/// A Cluster of one master.
async fn single() -> FakeRedis {
    let member = FakeRedis::start().await;
    report(&member, &[&member]);
    member
}

pub(super) async fn pair() -> [FakeRedis; 2] {
    let members = [single().await, single().await];
    for member in &members {
        report(member, &members.each_ref());
    }
    members
}

pub(super) fn start(seeds: &[&FakeRedis], env: Arc<ManualEnv>) -> Arc<RedisClusterNode> {
    let config = RedisConfig::cluster(seeds.iter().map(|seed| seed.address.to_string())).unwrap();
    RedisClusterNode::start(config.connect_timeout(TEST_TIMEOUT), env, Protections::default()).unwrap()
}

async fn probed(seeds: &[&FakeRedis]) -> Arc<RedisClusterNode> {
    let node = start(seeds, ManualEnv::new());
    Arc::clone(&node).probe().await.unwrap();
    node
}

/// The verdict after the replies of all seeds.
async fn final_verdict(seeds: &mut Seeds<'_>) -> Verdict {
    let mut verdict = seeds.compare().await;
    while let Some(later) = seeds.next_verdict().await {
        verdict = later;
    }
    verdict
}

#[tokio::test]
async fn master_that_is_still_loading_is_checked_on_the_next_connection() {
    let seed = single().await;
    let master = FakeRedis::start().await;
    master.set(&[("redis_mode", "cluster")]);
    report(&seed, &[&master]);
    fail(&master);

    let node = start(&[&seed], ManualEnv::new());
    assert!(in_time(Arc::clone(&node).probe()).await.unwrap_err().detail.contains("LOADING"));

    report(&master, &[&master]);
    eventually(|| node.state.masters().iter().all(|master| master.session().is_ok())).await;
}

#[tokio::test]
async fn slow_seed_of_another_cluster_is_awaited() {
    let fast = single().await;
    let slow = single().await;
    let state = Arc::clone(&start(&[&fast, &slow], ManualEnv::new()).state);

    assert!(matches!(Seeds::new(&state).compare().await, Verdict::Conflict(_)));
}

#[tokio::test]
async fn stray_does_not_win_while_the_others_fail() {
    let stray = single().await;
    let [first, second] = pair().await;
    let state = Arc::clone(&start(&[&stray, &first, &second], ManualEnv::new()).state);
    let mut seeds = Seeds::new(&state);
    let verdict = final_verdict(&mut seeds).await;
    assert!(matches!(verdict, Verdict::Slots(slots) if slots.members.includes(&first.address, &[])));

    fail(&first);
    fail(&second);
    for _ in 0..2 {
        assert!(matches!(seeds.compare().await, Verdict::Unknown(_)));
    }
}

#[tokio::test]
async fn late_contradiction_ends_the_vote_and_is_awaited_from_then_on() {
    let [first, second] = pair().await;
    let other = single().await;
    report(&second, &[&other]);
    second.state().is_stalled = true;
    let node = start(&[&first, &second], ManualEnv::new());
    eventually(|| node.map().is_ok()).await;

    second.state().is_stalled = false;
    eventually(|| node.map().is_err()).await;
    assert!(!node.is_settled_elsewhere(START.saturating_sub(SECOND), &connect(other.config()).await));

    let mut seeds = Seeds::new(&node.state);
    final_verdict(&mut seeds).await;
    assert!(matches!(seeds.compare().await, Verdict::Conflict(_)));
}

#[tokio::test]
async fn master_that_has_joined_another_cluster_does_not_lead_the_client_there() {
    let seed = single().await;
    let master = single().await;
    let other = single().await;
    report(&seed, &[&master]);
    report(&master, &[&other]);
    let node = probed(&[&seed]).await;

    let before = node.map().unwrap();
    node.state.request_refresh(master.address.clone());
    assert_eq!(node.master_after_refresh(&before, 0).await.unwrap().server(), master.address);
}

#[tokio::test]
async fn release_is_settled_only_after_the_deadline_on_each_present_and_former_master() {
    let [first, second] = pair().await;
    let third = single().await;
    report(&first, &[&first, &second, &third]);
    let env = ManualEnv::new();
    let node = start(&[&first], env.clone());
    Arc::clone(&node).probe().await.unwrap();
    let masters = node.state.masters();
    assert!(!node.is_settled_elsewhere(START, &masters[0]));

    // Simulate a request to the second master, and then set its clock back by 10 s.
    masters[1].node_clock().deadline(START);
    second.state().time -= 10_000_000;
    Arc::clone(&masters[1]).probe().await.unwrap();
    env.advance(10 * SECOND);
    assert!(!node.is_settled_elsewhere(START, &masters[0]));

    report(&first, &[&first]);
    node.state.request_refresh(first.address.clone());
    eventually(|| node.state.masters().len() == 1).await;
    assert!(!node.is_settled_elsewhere(START, &masters[0]));

    env.advance(MAX_TTL);
    assert!(node.is_settled_elsewhere(START, &masters[0]));
}

#[tokio::test]
async fn checks_cover_every_master() {
    let [first, second] = pair().await;
    second.set(&[("run_id", "a0"), ("maxmemory", "1"), ("maxmemory_policy", "allkeys-lru")]);
    let node = start(&[&first], ManualEnv::new());

    let identity = Arc::clone(&node).probe().await.unwrap();
    assert_eq!(identity.instance.unwrap(), "a0+a1");
    assert_eq!(identity.processes.len(), 2);

    let examination = node.examine().await.unwrap();
    assert_eq!(examination.processes, identity.processes);
    assert!(examination.findings.iter().any(|found| found.is(Code::Eviction)));
    assert!(examination.address_check.is_some());
}

#[tokio::test]
async fn list_includes_later_pages() {
    let member = single().await;
    let last: NodeFuture<_> = Box::pin(async { Ok(NamePage::new(vec![name()], None)) });
    let first: NodeFuture<_> = Box::pin(async { Ok(NamePage::new(Vec::new(), Some(last))) });
    let page = start(&[&member], ManualEnv::new()).next_page(vec![first]).await.unwrap();

    assert_eq!(page.into_all().await.unwrap(), [name()]);
}

#[tokio::test]
async fn conflict_keeps_the_clock_lag_of_the_masters() {
    let [first, second] = pair().await;
    let node = probed(&[&first, &second]).await;
    node.state.masters()[0].node_clock().deadline(START);
    first.state().time -= 10_000_000;
    Arc::clone(&node).probe().await.unwrap();

    report(&first, &[&single().await]);
    report(&second, &[&single().await]);
    node.state.request_refresh(first.address.clone());
    eventually(|| node.map().is_err()).await;
    assert_eq!(*lock(&node.state.retired_lag_micros), 10_000_000);
}

#[tokio::test]
async fn new_process_is_in_quarantine_only_if_its_cluster_is_new() {
    let member = single().await;
    let env = ManualEnv::new();
    let node = start(&[&member], env.clone());
    Arc::clone(&node).probe().await.unwrap();
    let examine_as_new = || {
        node.state.record_processes(&[INCARNATION]);
        Arc::clone(&node).examine()
    };
    assert_eq!(examine_as_new().await.unwrap().quarantine, None);

    report(&member, &[&single().await]);
    let left = examine_as_new().await.unwrap().quarantine.unwrap();
    assert!(left > MAX_TTL);

    env.advance(left);
    assert_eq!(examine_as_new().await.unwrap().quarantine, None);
}

#[tokio::test]
async fn frozen_master_gets_no_query_beside_a_reconnect() {
    let member = single().await;
    let node = probed(&[&member]).await;
    let master = node.state.masters().remove(0);

    member.state().is_stalled = true;
    member.state().connections = 0;
    master.session().unwrap().connection.close(Fault::not_applied(NodeErrorKind::Unreachable, "closed"));
    eventually(|| member.state().connections > 0).await;

    let mut seeds = Seeds::new(&node.state);
    assert!(within(&*node.state.env, SECOND / 10, seeds.compare()).await.is_none());
    assert_eq!(member.state().connections, 1);

    member.state().is_stalled = false;
    assert!(matches!(in_time(seeds.next_verdict()).await, Some(Verdict::Slots(_))));
    eventually(|| master.session().is_ok()).await;
}

#[tokio::test]
async fn query_shares_only_the_timeout_of_a_reconnect() {
    for (cause, expected) in [(Cause::Silent, Some(Cause::Silent)), (Cause::CannotServe, None)] {
        let member = single().await;
        let node = probed(&[&member]).await;
        let master = node.state.masters().remove(0);

        let reconnect = master.state.turn.lock().await;
        let failure = Fault::not_applied(NodeErrorKind::Unreachable, "failed").with_cause(cause);
        master.state.connectivity.set(ConnectionState::Disconnected(failure));

        let query = node.state.read_slots_in_turn(&member.address, vec![socket_address(&member.address)]);
        let (result, ()) = futures::future::join(query, async { drop(reconnect) }).await;
        assert_eq!(result.err().map(|failure| failure.cause), expected);
    }
}

#[tokio::test]
async fn idle_client_learns_of_a_new_member_before_the_old_one_leaves() {
    let old = single().await;
    let new = single().await;
    let node = probed(&[&old]).await;
    Arc::clone(&node).examine().await.unwrap();

    report(&old, &[&old, &new]);
    Arc::clone(&node).examine().await.unwrap();
    eventually(|| node.state.masters().len() == 2).await;

    node.state.request_refresh(new.address.clone());
    eventually(|| node.state.masters().len() == 1).await;
    assert_eq!(node.state.quarantine.left(), None);
}

#[tokio::test]
async fn grant_does_not_count_if_a_quarantine_began_meanwhile() {
    let member = single().await;
    let node = probed(&[&member]).await;

    let mut vote = Arc::clone(&node).acquire(AcquireRequest::new(name(), OWNER, TTL, START));
    assert!(futures::poll!(&mut vote).is_pending());
    node.state.quarantine.begin();

    let error = in_time(vote).await.unwrap_err();
    assert_eq!((error.cause, error.effect), (Cause::Quarantined, Effect::Unknown));
}
