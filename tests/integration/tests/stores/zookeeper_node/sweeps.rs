//! The removal of unused counters lowers no token and ends no lock.

use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{LIMIT, patient};
use zookeeper_client::{Acl, Acls, AuthId, CreateMode, Permission};

use super::delayed::{CHECK, COUNTER, DELETE, Delayed, SET_DATA, client, plain_client};
use super::*;

const SWEPT: &str = "/app/#redlock:swept";

/// Acquires and releases a name. Returns the first and the last of its tokens.
fn tokens(node: &Arc<ZooKeeperNode>, lock: &str, retention: Duration) -> (u64, u64) {
    const SPAN: u64 = 100_000;
    let mut request = acquisition(lock, 1, 50);
    (request.fence, request.deadline) = (Some(Fence::new(0, SPAN, retention)), from_now(60_000));
    let last = counter(block_on(Arc::clone(node).acquire(request)));
    release(node, lock, 1);
    (last - SPAN + 1, last)
}

/// Delays an acquire until `finish_sweep` has run, and another client has used the name.
fn assert_token_rises(ensemble: &ZooKeeperEnsemble, finish_sweep: impl FnOnce()) {
    let (late, other) = (Delayed::connect(ensemble, SET_DATA), client(&ensemble.url(), "app"));
    let node = Arc::clone(&late.node);
    let acquire = thread::spawn(move || tokens(&node, "job", LIMIT));
    let barrier = late.barrier();
    finish_sweep();
    let (_, earlier) = tokens(&other, "job", LIMIT);
    drop(barrier);
    let (later, _) = acquire.join().unwrap();
    assert!(later > earlier, "the token fell from {earlier} to {later}");
}

#[test]
fn sweeps_lower_no_token_and_end_no_lock() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();

    // Sessions take turns at sweeping, so this check needs the server for itself.
    short_lived_clients_remove_only_expired_counters(&ensemble);

    thread::scope(|scope| {
        scope.spawn(|| token_rises_after_a_sweep(&ensemble));
        scope.spawn(|| swept_value_is_read_with_or_without_its_sign(&ensemble));
        scope.spawn(|| sweep_spares_the_lock_of_an_outer_prefix(&ensemble));
        scope.spawn(|| deleted_session_znode_is_replaced(&ensemble));
    });
}

fn token_rises_after_a_sweep(ensemble: &ZooKeeperEnsemble) {
    let sweeper = Delayed::connect(ensemble, DELETE);
    let node = Arc::clone(&sweeper.node);
    let (_, last) = tokens(&node, "job", Duration::ZERO);
    let barrier = sweeper.barrier();
    assert_token_rises(ensemble, || {
        drop(barrier);
        eventually("the counter is removed", || ensemble.data(COUNTER).unwrap().is_none());
    });
    let stored = String::from_utf8(ensemble.data(SWEPT).unwrap().unwrap()).unwrap();
    assert_eq!(stored, format!("+{last}"));
}

fn short_lived_clients_remove_only_expired_counters(ensemble: &ZooKeeperEnsemble) {
    let holder = client(&ensemble.url(), "brief");
    counter(acquire(&holder, "held", 1, 50_000));
    // The clock alone would give a smaller token than this.
    let highest = tokens(&holder, "kept", Duration::from_secs(3_600)).1 + 3_600_000_000;

    let (_runtime, other) = plain_client(ensemble);
    let public = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let write_only = [Acl::new(Permission::WRITE, AuthId::anyone())];
    let private = CreateMode::Persistent.with_acls(Acls::new(&write_only));
    let mut writer = other.new_multi_writer();
    writer.add_create("/brief/foreign", b"no counter", &public).unwrap();
    writer.add_create("/brief/private", b"1 1", &private).unwrap();
    for item in 0..100 {
        writer
            .add_create(&format!("/brief/early-{item}"), format!("{highest} 1").as_bytes(), &public)
            .unwrap();
    }
    block_on(writer.commit()).unwrap();

    // Two turns are at most 21 sessions apart.
    for _ in 0..21 {
        drop(client(&ensemble.url(), "brief"));
    }

    let mut names = ensemble.children("/brief").unwrap();
    names.retain(|name| !name.starts_with('#'));
    names.sort();
    assert_eq!(names, ["foreign", "held", "kept", "private"]);
    assert!(tokens(&holder, "early-0", LIMIT).0 > highest);
}

fn swept_value_is_read_with_or_without_its_sign(ensemble: &ZooKeeperEnsemble) {
    let (node, (_runtime, sweeper)) = (client(&ensemble.url(), "signs"), plain_client(ensemble));
    let mut highest = tokens(&node, "other", LIMIT).1;

    for (lock, sign) in [("unsigned", ""), ("signed", "+")] {
        // The clock alone would give a smaller token than this.
        highest += 3_600_000_000;
        block_on(sweeper.set_data("/signs/#redlock:swept", format!("{sign}{highest}").as_bytes(), None))
            .unwrap();
        assert!(tokens(&node, lock, LIMIT).0 > highest, "{lock}");
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn name_in_use_does_not_stop_a_sweep() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let sweeper = Delayed::connect(&ensemble, DELETE);
    let (node, holder) = (Arc::clone(&sweeper.node), client(&ensemble.url(), "app"));
    for lock in ["unused", "job"] {
        tokens(&node, lock, Duration::ZERO);
    }
    let barrier = sweeper.barrier();
    counter(acquire(&holder, "job", 2, 50_000));
    drop(barrier);
    eventually("the other counter is removed", || ensemble.data("/app/unused").unwrap().is_none());
    assert!(look(&holder, "job").held);
}

fn sweep_spares_the_lock_of_an_outer_prefix(ensemble: &ZooKeeperEnsemble) {
    let env = MovedEnv::new();
    let inner =
        ZooKeeperNode::start(config(ensemble, "outer/job"), Arc::clone(&env) as _, Protections::default())
            .unwrap();
    eventually("the node is connected", || block_on(Arc::clone(&inner).probe()).is_ok());
    tokens(&client(&ensemble.url(), "outer/job"), "left", Duration::ZERO);
    let outer = client(&ensemble.url(), "outer");
    counter(acquire(&outer, "job", 1, 50_000));
    // The first listing is due by then.
    env.skip(Duration::from_secs(1_000));
    eventually("the listed counter is removed", || ensemble.data("/outer/job/left").unwrap().is_none());
    assert!(look(&outer, "job").held);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn constant_sweeps_starve_no_acquire() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let (far, (_runtime, sweeper)) = (Delayed::at(&ensemble, CHECK, SWEPT), plain_client(&ensemble));
    let highest = tokens(&client(&ensemble.url(), "app"), "other", LIMIT).1 + 60_000_000;
    let sweep = || {
        block_on(sweeper.set_data(SWEPT, format!("+{highest}").as_bytes(), None)).unwrap();
    };
    let [new, used] = [(); 2].map(|()| far.disturbed(|| tokens(&far.node, "job", LIMIT), sweep));
    assert!(highest < new.0 && new.1 < used.0, "{highest}, {new:?}, {used:?}");
    eventually("no pin is left", || ensemble.children(COUNTER).unwrap().is_empty());
}

/// The sweeper does not look for pins, so only ZooKeeper itself protects the counter.
#[test]
fn token_rises_beside_a_pin() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let (far, (_runtime, sweeper)) = (Delayed::connect(&ensemble, SET_DATA), plain_client(&ensemble));
    let other = client(&ensemble.url(), "app");
    let (mut last, mut removals) = (tokens(&other, "job", LIMIT).1, Vec::new());
    let sweep_and_use = || {
        block_on(sweeper.set_data(SWEPT, format!("+{last}").as_bytes(), None)).unwrap();
        removals.push(block_on(sweeper.delete(COUNTER, None)).is_ok());
        if removals.len() < 3 {
            last = tokens(&other, "job", LIMIT).1;
        }
    };
    let (later, _) = far.disturbed(|| tokens(&far.node, "job", LIMIT), sweep_and_use);
    assert!(later > last, "the token fell from {last} to {later}");
    assert_eq!(removals, [true, false, false]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn constant_sweeps_starve_no_period() {
    const PERIODS: &str = "/app/#redlock:periods";
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    let (far, (_runtime, sweeper)) = (Delayed::at(&ensemble, CHECK, PERIODS), plain_client(&ensemble));
    let locks = block_on(patient().node(far.node.clone()).build()).unwrap();
    let run_twice = || {
        for _ in 0..2 {
            drop(
                block_on(
                    locks.lock("job").once_per(Duration::from_secs(1)).wait_at_most(LIMIT / 2).acquire(),
                )
                .unwrap(),
            );
            eventually("the job is due", || block_on(locks.period("job")).unwrap().is_none());
        }
    };
    far.disturbed(run_twice, || assert!(block_on(sweeper.set_data(PERIODS, b"", None)).is_ok()));
}

fn deleted_session_znode_is_replaced(ensemble: &ZooKeeperEnsemble) {
    let (node, (_runtime, operator)) = (client(&ensemble.url(), "deleted"), plain_client(ensemble));
    let mut markers = ensemble.ephemerals().unwrap();
    markers.retain(|path| path.starts_with("/deleted/"));
    counter(acquire(&node, "held", 1, 50_000));
    markers.iter().for_each(|marker| block_on(operator.delete(marker, None)).unwrap());
    eventually("the node grants again", || is_granted(&acquire(&node, "job", 1, 50_000)));
    assert!(look(&node, "held").held);
}
