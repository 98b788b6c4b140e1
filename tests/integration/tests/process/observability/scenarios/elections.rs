//! Leaders and candidates.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, Op};
use redlock::testing::servers::RedisServer;
use redlock::{ExtendError, Locks, LostReason, StopReason, Term};
use redlock_testkit::support::{self, eventually};

use super::{MAX_TTL, OUTLASTS_STALL, Stage, await_key, faulty, first, fleet};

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
    let fleet = fleet(3);
    let locks = stage.build(support::builder(&fleet));
    let name = stage.name("chief-stuck");
    let election = stage.election(&locks, "chief-stuck").ttl(MAX_TTL).heartbeat_timeout(Duration::ZERO);
    let leadership = block_on(election.campaign()).unwrap();
    assert_eq!(block_on(leadership.lost()), Some(LostReason::Stalled));
    eventually("the loss is logged", || stage.said("leadership is lost", "election", &name) == 1);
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
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let (name, election) = (stage.name("chief-failing"), stage.election(&locks, "chief-failing"));
    let work = |_| async {
        election.retire();
        Err("the database is down")
    };
    block_on(election.keep_running(work)).unwrap();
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
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let (name, election) = (stage.name("chief-refused"), &stage.election(&locks, "chief-refused"));
    let work = |term: Term| async move {
        election.retire();
        term.step(Duration::from_secs(1)).unwrap_err();
        Err("the checkpoint was not saved")
    };
    block_on(election.keep_running(work)).unwrap();

    let event = stage.only("work of leader has ended after a refused step", "election", &name);
    assert_eq!(event.field("reason"), "the checkpoint was not saved");
    assert_eq!(stage.recorder.value("redlock_election_work_errors_total", &[]), 0.0);
}

/// The announcement of the winner takes longer than its validity.
pub(super) fn an_election_is_won_too_late(stage: &Stage) {
    let fleet = fleet(1);
    let faulty = faulty(fleet.server(0), false);
    faulty.set_for(Op::Extend, Fault::drop_request());
    let ttl = Duration::from_millis(300);
    let builder = Locks::builder().node(Arc::clone(&faulty) as Arc<dyn Node>).ttl(ttl).node_timeout(ttl);
    let locks = stage.build(builder.restart_guard(false));
    let election = stage.election(&locks, "late");
    let name = stage.name("late");
    eventually("it was won too late", || {
        assert!(block_on(election.try_campaign()).is_ok_and(|won| won.is_none()));
        stage.said("election was won too late; campaigning again", "election", &name) > 0
    });
    let labels = [("election", name.as_str()), ("reason", "late")];
    assert!(stage.recorder.value("redlock_election_failures_total", &labels) >= 1.0);
}

pub(super) fn cut_off_leader_counts_as_lost(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet).ttl(OUTLASTS_STALL));
    let election = stage.election(&locks, "chief-cut-off").stop_margin(OUTLASTS_STALL / 2);
    let mut leadership = block_on(election.campaign()).unwrap();

    fleet.server(0).kill();
    assert_eq!(block_on(leadership.stop_requested()), StopReason::AtRisk);
    block_on(leadership.resign()).unwrap();

    let name = stage.name("chief-cut-off");
    let warning = stage.only("leadership is lost", "election", &name);
    assert!(warning.field("reason").contains("renewals failed"), "{warning:?}");
    assert_eq!(stage.said("leader has resigned", "election", &name), 0);
    assert_eq!(stage.recorder.value("redlock_election_ends_total", &[("end", "at_risk")]), 1.0);
    assert_eq!(stage.recorder.value("redlock_election_ends_total", &[]), 1.0);
}

pub(super) fn clean_up_is_cancelled(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));
    let election = &stage.election(&locks, "chief-untidy").grace(Duration::from_millis(10));
    let work = |term: Term| async move {
        election.retire();
        term.stop_requested().await;
        std::future::pending::<std::io::Result<()>>().await
    };

    block_on(election.keep_running(work)).unwrap();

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
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet).ttl(support::SHORT_TTL));
    let guard = block_on(locks.lock(stage.name("owned")).acquire()).unwrap();
    let _owned = guard.working();

    let name = stage.name("chief-forgetful");
    let leadership = block_on(stage.election(&locks, "chief-forgetful").campaign()).unwrap();
    let dropped = leadership.working();
    let _forgotten = leadership.working();
    let place = format!("{}:{}", file!(), line!() - 1);
    drop((leadership, dropped));

    let text = "lock is kept only by a work token";
    eventually("the token is reported", || stage.said(text, "lock", &name) > 0);
    let warning = stage.only(text, "lock", &name);
    assert_eq!(warning.field("taken_at").rsplit_once(':').unwrap().0, place);
    assert_eq!(stage.said(text, "lock", &stage.name("owned")), 0);
    assert_eq!(support::servers_with(&fleet, &format!("redlock:{name}")), 1);
}
