//! Leaders and candidates.

use std::time::Duration;

use futures::executor::block_on;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::servers::RedisServer;
use redlock::{ExtendError, LockName, LostReason, StopReason, Term};
use redlock_testkit::support::{self, eventually};

use super::{Simulated, Stage, await_key, first, fleet};

/// A leadership is won, refused to a rival, resigned, lost and kept too long. Other campaigns fail.
pub(super) fn leaders_come_and_go(stage: &Stage) {
    let fleet = fleet(3);
    let locks = stage.init(support::builder(&fleet));
    let name = stage.name("chief");
    let chief = [("election", name.as_str())];
    let election = stage.election(&locks, "chief").on_overrun(|_| ());
    let other = stage.election(&locks, "chief").wait_at_most(Duration::from_millis(100));
    let mut leadership = block_on(election.campaign()).unwrap();
    assert_eq!(stage.recorder.value("redlock_election_leading", &chief), 1.0);
    assert_eq!(stage.recorder.value("redlock_election_epoch", &chief), leadership.epoch().get() as f64);
    assert!(block_on(other.campaign()).is_err());
    block_on(leadership.resign()).unwrap();
    drop(leadership);
    eventually("it has ended", || stage.said("leader has resigned", "election", &name) == 1);

    let leadership = block_on(election.campaign()).unwrap();
    await_key(&fleet, &name);
    first(&fleet, 2).for_each(|server| drop(server.command(&["FLUSHALL"]).unwrap()));
    eventually("the nodes say that it is lost", || {
        matches!(block_on(leadership.extend()), Err(ExtendError::Lost(_)))
    });
    eventually("the work goes on", || {
        stage.said("work of leader has not ended with its leadership", "election", &name) == 1
    });
    let lost = stage.only("leadership is lost", "election", &name);
    assert_eq!(lost.field("epoch"), leadership.epoch().get().to_string());
    drop(leadership);
    assert_eq!(stage.said("candidate leads", "election", &name), 2);

    first(&fleet, 2).for_each(RedisServer::kill);
    assert!(block_on(election.try_campaign()).is_err());
    block_on(locks.shutdown(Duration::ZERO));
    assert!(block_on(election.try_campaign()).is_err());
    assert_eq!(stage.recorder.value("redlock_election_leading", &chief), 0.0);
    assert_eq!(stage.recorder.value("redlock_election_wins_total", &chief), 2.0);
    assert_eq!(stage.recorder.value("redlock_election_overruns_total", &chief), 1.0);
    for reason in ["busy", "unavailable", "invalid"] {
        let labels = [("election", name.as_str()), ("reason", reason)];
        assert_eq!(stage.recorder.value("redlock_election_failures_total", &labels), 1.0, "{reason}");
    }
    for end in ["resigned", "missing"] {
        let labels = [("election", name.as_str()), ("end", end)];
        assert_eq!(stage.recorder.value("redlock_election_ends_total", &labels), 1.0, "{end}");
    }
}

pub(super) fn a_leader_stalls_and_panics(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let name = stage.name("chief-stuck");
    let election = stage.election(&locks, "chief-stuck").heartbeat_timeout(Duration::ZERO);
    let leadership = world.run(election.campaign()).unwrap();
    assert_eq!(world.run(leadership.lost()), Some(LostReason::Stalled));
    stage.only("leadership is lost", "election", &name);
    stage.only("work of leader has stalled; leadership is not renewed any more", "election", &name);
    assert_eq!(stage.recorder.value("redlock_election_stalls_total", &[("election", name.as_str())]), 1.0);
    let panics = std::panic::AssertUnwindSafe(move || {
        let _leadership = leadership;
        panic!("a fault in the work");
    });
    assert!(std::panic::catch_unwind(panics).is_err());
    stage.only("work of leader has panicked", "election", &name);
}

pub(super) fn work_of_a_leader_fails(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let (name, election) = (stage.name("chief-failing"), stage.election(&locks, "chief-failing"));
    let work = |_| async {
        election.retire();
        Err("the database is down")
    };
    world.run(election.keep_running(work)).unwrap();
    assert_eq!(
        stage.only("work of leader has failed", "election", &name).field("reason"),
        "the database is down"
    );
    assert_eq!(
        stage.recorder.value("redlock_election_work_errors_total", &[("election", name.as_str())]),
        1.0
    );
}

pub(super) fn clean_up_fails_after_a_refused_step(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let (name, election) = (stage.name("chief-refused"), &stage.election(&locks, "chief-refused"));
    let work = |term: Term| async move {
        election.retire();
        term.step(Duration::from_secs(1)).unwrap_err();
        Err("the checkpoint was not saved")
    };
    world.run(election.keep_running(work)).unwrap();

    let event = stage.only("work of leader has ended after a refused step", "election", &name);
    assert_eq!(event.field("reason"), "the checkpoint was not saved");
    assert_eq!(stage.recorder.value("redlock_election_work_errors_total", &[]), 0.0);
}

/// The announcement of the winner takes longer than its validity.
pub(super) fn an_election_is_won_too_late(stage: &Stage) {
    let world = Simulated::new();
    world.links[0].set_for(Op::Extend, Fault::drop_request());
    let ttl = Duration::from_millis(300);
    let locks = world.build(stage, world.builder().ttl(ttl).node_timeout(ttl));

    assert!(world.run(stage.election(&locks, "late").try_campaign()).unwrap().is_none());

    let name = stage.name("late");
    stage.only("election was won too late; campaigning again", "election", &name);
    let labels = [("election", name.as_str()), ("reason", "late")];
    assert_eq!(stage.recorder.value("redlock_election_failures_total", &labels), 1.0);
}

pub(super) fn cut_off_leader_counts_as_lost(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let election = stage.election(&locks, "chief-cut-off").stop_margin(locks.ttl() / 2);
    let mut leadership = world.run(election.campaign()).unwrap();

    world.cut_off();
    assert_eq!(world.run(leadership.stop_requested()), StopReason::AtRisk);
    world.run(leadership.resign()).unwrap();

    let name = stage.name("chief-cut-off");
    let warning = stage.only("leadership is lost", "election", &name);
    assert!(warning.field("reason").contains("renewals failed"), "{warning:?}");
    assert_eq!(stage.said("leader has resigned", "election", &name), 0);
    assert_eq!(stage.recorder.value("redlock_election_ends_total", &[("end", "at_risk")]), 1.0);
    assert_eq!(stage.recorder.value("redlock_election_ends_total", &[]), 1.0);
}

pub(super) fn clean_up_is_cancelled(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let election = &stage.election(&locks, "chief-untidy").grace(Duration::from_millis(10));
    let work = |term: Term| async move {
        election.retire();
        term.stop_requested().await;
        std::future::pending::<std::io::Result<()>>().await
    };

    world.run(election.keep_running(work)).unwrap();

    let warning = stage.only("clean-up of leader was cancelled", "election", &stage.name("chief-untidy"));
    assert_eq!(warning.field("reason"), "the grace period of 10ms has passed");
}

pub(super) fn token_outlasts_the_grace(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let name = stage.name("chief-working");
    let election = stage.election(&locks, "chief-working").grace(Duration::ZERO);
    let _token = block_on(election.campaign()).unwrap().working();

    election.retire();
    let text = "work of leader has outlasted its grace; leadership is not renewed any more";
    eventually("the end of the renewal is logged", || stage.said(text, "election", &name) == 1);
    assert_eq!(support::servers_with(&fleet, &format!("redlock:{name}")), 1);
}

/// The warning names the token that is left, and neither a dropped one nor one whose owner is still
/// there.
pub(super) fn token_is_forgotten(stage: &Stage) {
    let world = Simulated::new();
    let locks = world.client(stage);
    let guard = world.run(locks.lock(stage.name("owned")).acquire()).unwrap();
    let _owned = guard.working();

    let name = stage.name("chief-forgetful");
    let leadership = world.run(stage.election(&locks, "chief-forgetful").campaign()).unwrap();
    let dropped = leadership.working();
    let _forgotten = leadership.working();
    let place = format!("{}:{}", file!(), line!() - 1);
    drop((leadership, dropped));

    let text = "lock is kept only by a work token";
    world.sim.advance(2 * locks.ttl());
    let warning = stage.only(text, "lock", &name);
    assert_eq!(warning.field("taken_at").rsplit_once(':').unwrap().0, place);
    assert_eq!(stage.said(text, "lock", &stage.name("owned")), 0);
    assert!(world.stores[0].is_held_by_anyone(&LockName::new(&name).unwrap()));
}
