//! Something happens between the steps of a request, or between two requests.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use redlock::node::{
    Description, Effect, Fence, NodeErrorKind, NodeFuture, ReleaseRequest, Reply, RevokeRequest,
};
use redlock_testkit::asking::{acquisition, extension, from_now, owner, raising, release_behind, ttl};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::LIMIT;

use super::relay::{Answer, Relay};
use super::*;

struct Fixture {
    server: EtcdEnsemble,
    direct: Arc<EtcdNode>,
    relay: Relay,
    relayed: Arc<EtcdNode>,
}

#[test]
fn races_end_no_lock_and_lower_no_token() {
    let server = start_unsynced(1);
    let relay = Relay::to(server.member(0).address());
    let fixture =
        Fixture { direct: start(config(&server)), relayed: asking_at(&[&relay.address]), relay, server };

    fixture.reply_after_the_lease_grants_nothing();
    fixture.overtaken_requests_shorten_no_lock();
    fixture.grant_needs_the_key_on_its_own_lease();
    fixture.leases_are_rounded_up();
    fixture.counter_rises_by_its_span_and_lasts_for_its_retention();
    fixture.refusal_hides_no_earlier_copy();
    fixture.release_is_unsettled_while_a_lease_is_left();
}

/// Starts an extension of the lock `a` that may wait for 200 s. The relay holds back the first copy
/// of its transaction until the returned sender is dropped.
fn hang_extension(node: &Arc<EtcdNode>, relay: &Relay) -> (NodeFuture<Reply>, mpsc::Sender<()>) {
    assert!(is_granted(&acquire(node, "a", 1, 600_000)));
    let (arrival, resume) = relay.hold_next("Txn");

    // With a description, the extension needs no read first.
    let mut request = extension("a", 1, 600_000);
    request.deadline = from_now(200_000);
    request.description = Some(Description::new("web-3"));
    let mut hung = Arc::clone(node).extend(request);
    assert!((&mut hung).now_or_never().is_none());
    arrival.recv_timeout(LIMIT).unwrap();
    (hung, resume)
}

#[test]
fn hung_extension_is_sent_again() {
    let server = start_unsynced(1);
    let relay = Relay::to(server.member(0).address());
    let node = asking_at(&[&relay.address]);
    let (hung, _resume) = hang_extension(&node, &relay);

    assert!(is_granted(&block_on(hung)));
}

#[test]
fn release_does_not_wait_for_the_long_timeout_of_a_hung_extension() {
    let server = start_unsynced(1);
    let relay = Relay::to(server.member(0).address());
    let node = asking_at(&[&relay.address]);
    let (hung, _resume) = hang_extension(&node, &relay);

    eventually("the release is confirmed", || release(&node, "a", 1).is_ok());

    assert_eq!(block_on(hung).unwrap_err().effect, Effect::Unknown);
    assert!(!look(&node, "a").held);
}

#[test]
fn query_follows_a_lock_that_moves_to_another_lease() {
    let server = start_unsynced(1);
    let relay = Relay::to(server.member(0).address());
    let holder = asking_at(&[&server.member(0).address()]);
    assert!(is_granted(&acquire(&holder, "a", 1, 600_000)));
    let first = lease_of(&server, "redlock:a");

    let (arrival, resume) = relay.hold_next("LeaseTimeToLive");
    let mut query = asking_at(&[&relay.address]).inspect(name("a"));
    assert!((&mut query).now_or_never().is_none());
    arrival.recv_timeout(LIMIT).unwrap();

    assert!(is_granted(&extend(&holder, "a", 1, 600_000)));
    eventually("the first lease is revoked", || !server.leases().unwrap().contains(&first));
    drop(resume);

    assert!(block_on(query).unwrap().remaining > Some(Duration::from_secs(300)));
}

#[test]
fn query_overtakes_an_extension_but_not_a_release() {
    let server = start_unsynced(1);
    let relay = Relay::to(server.member(0).address());
    // With this timeout, the extension is not sent again before the test ends.
    let node = start(EtcdConfig::new([&relay.address]).unwrap().connect_timeout(2 * LIMIT));
    let (mut hung, resume) = hang_extension(&node, &relay);

    assert!(look(&node, "a").held);
    assert!((&mut hung).now_or_never().is_none(), "the query has waited for the extension");

    let mut release = Arc::clone(&node).release(ReleaseRequest::new(name("a"), owner(1), None));
    let mut query = Arc::clone(&node).inspect(name("a"));
    assert!((&mut release).now_or_never().is_none());
    assert!((&mut query).now_or_never().is_none());
    // This gives the query the time to overtake.
    lock_once(&node, "b", 1);
    drop(resume);

    assert!(!block_on(query).unwrap().held);
}

impl Fixture {
    /// The whole TTL of a key's lease.
    fn granted_ttl(&self, key: &str) -> Duration {
        let request = format!(r#"{{"ID":"{}"}}"#, lease_of(&self.server, key));
        let reply = self.server.ask("lease/timetolive", &request).unwrap();
        let (_, rest) = reply.split_once(r#""grantedTTL":"#).unwrap();
        Duration::from_secs(rest.split('"').nth(1).unwrap().parse().unwrap())
    }

    #[track_caller]
    fn assert_is_long(&self, lock: &str) {
        assert!(look(&self.direct, lock).remaining > Some(millis(300_000)));
    }

    fn reply_after_the_lease_grants_nothing(&self) {
        let earlier = self.relay.calls("Txn");
        let env = MovedEnv::new();
        let config = EtcdConfig::new([&self.relay.address]).unwrap().connect_timeout(CONNECT_TIMEOUT);
        let node = EtcdNode::start(config, env.clone(), Protections::default()).unwrap();

        // A starting node reads the store's id in a transaction too.
        eventually("the node has started", || self.relay.calls("Txn") > earlier);
        lock_once(&node, "first", 1);

        self.relay.before_next("Txn", move || env.skip(millis(60_000)));
        let error = acquire(&node, "late", 1, 60_000).unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::Timeout, Effect::Unknown), "{error}");
    }

    fn overtaken_requests_shorten_no_lock(&self) {
        let extend_after_the_read = |lock: &'static str| {
            let holder = Arc::clone(&self.direct);
            assert!(is_granted(&acquire(&holder, lock, 1, 60_000)));
            self.relay
                .before_next("LeaseGrant", move || assert!(is_granted(&extend(&holder, lock, 1, 600_000))));
        };

        extend_after_the_read("extended");
        assert!(is_granted(&extend(&self.relayed, "extended", 1, 60_000)));
        self.assert_is_long("extended");

        extend_after_the_read("revoked");
        let request = RevokeRequest::new(name("revoked"), owner(1), ttl(60_000), from_now(20_000));
        assert!(is_granted(&block_on(Arc::clone(&self.relayed).revoke(request))));
        self.assert_is_long("revoked");
    }

    fn grant_needs_the_key_on_its_own_lease(&self) {
        assert!(is_granted(&acquire(&self.direct, "repeated", 1, 60_000)));
        assert!(is_granted(&acquire(&self.direct, "repeated", 1, 600_000)));
        self.assert_is_long("repeated");

        assert!(is_granted(&acquire(&self.direct, "moved", 1, 60_000)));
        assert!(is_granted(&extend(&self.relayed, "moved", 1, 60_000)));
        assert!(is_granted(&extend(&self.direct, "moved", 1, 600_000)));
        self.assert_is_long("moved");
    }

    fn leases_are_rounded_up(&self) {
        let started = Instant::now();
        assert!(is_granted(&acquire(&self.direct, "rounded", 1, 60_001)));
        assert_eq!(self.granted_ttl("redlock:rounded"), millis(61_000));

        // Another client learns only the whole seconds that are left.
        assert!(is_granted(&extend(&self.relayed, "rounded", 1, 30_000)));
        assert!(started.elapsed() + self.granted_ttl("redlock:rounded") >= millis(61_000));
    }

    fn counter_rises_by_its_span_and_lasts_for_its_retention(&self) {
        const SPAN: u64 = 30_000_000;
        const DAY: Duration = Duration::from_secs(86_400);

        let first = counter(fenced(&self.direct, "counted", 1, 0, SPAN));
        release(&self.direct, "counted", 1).unwrap();

        let mut request = acquisition("counted", 2, 60_000);
        request.fence = Some(Fence::new(0, SPAN, DAY));
        assert!(counter(block_on(Arc::clone(&self.direct).acquire(request))) >= first + SPAN);
        assert!(self.granted_ttl("#redlock:aux:redlock:counted") > DAY);

        // A raise to a lower value renews the retention too.
        let mut request = raising("counted", 2, 1);
        request.fence.retention = 2 * DAY;
        counter(block_on(Arc::clone(&self.direct).raise(request)));
        assert!(self.granted_ttl("#redlock:aux:redlock:counted") > 2 * DAY);
    }

    fn refusal_hides_no_earlier_copy(&self) {
        // Both addresses lead through one relay, so it does not matter which is tried first.
        let relay = Relay::to(self.server.member(0).address());
        let alias = Relay::to(relay.address.clone());
        let stop =
            relay.answers_once(Answer { to: "Txn", error: "etcdserver: server stopped", carried_out: true });
        relay.refuses("Txn", "etcdserver: permission denied");

        let error = release(&asking_at(&[&relay.address, &alias.address]), "copied", 1).unwrap_err();
        assert_eq!((error.kind, error.effect), (NodeErrorKind::Denied, Effect::Unknown), "{error}");
        stop.wait();
    }

    fn release_is_unsettled_while_a_lease_is_left(&self) {
        let is_settled = || release_behind(&self.relayed, "open", 1, Some(from_now(0))).unwrap().settled;
        assert!(is_granted(&acquire(&self.relayed, "open", 1, 60_000)));

        let error = "etcdserver: too many requests";
        self.relay.refuses("LeaseRevoke", error);
        assert!(!is_settled());

        self.relay.be_honest();
        assert!(is_settled());
    }
}
