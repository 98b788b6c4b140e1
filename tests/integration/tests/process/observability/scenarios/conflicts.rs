//! Settings that defeat each other. The log is shared, so each scenario has values of its own.

use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use redlock_testkit::support;

use super::{Simulated, Stage, fleet};

const SECOND: Duration = Duration::from_secs(1);

/// The advice of each warning whose reason contains this text.
pub(super) fn advice_for(stage: &Stage, reason: &str) -> Vec<String> {
    let warnings = stage.lines().into_iter().filter(|line| line.text == "settings conflict");
    warnings
        .filter(|line| line.field("reason").contains(reason))
        .map(|line| line.field("advice").to_owned())
        .collect()
}

pub(super) fn long_stop_margin_is_named_once(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));

    // The advised values come first, because only the first conflict is logged.
    for (margin, ttl) in [(50, 100), (100, 200), (100, 100), (100, 100)] {
        let election = stage.election(&locks, "chief-slow").stop_margin(margin * SECOND).ttl(ttl * SECOND);
        let leadership = block_on(election.campaign()).unwrap();
        assert_eq!(leadership.stop_requested().now_or_never(), None);
    }

    assert_eq!(
        advice_for(stage, "a stop_margin of 100s with a ttl of 100s"),
        ["use a margin of at most 50s, or a ttl of 200s and a max_ttl that allows it"]
    );
}

pub(super) fn long_risk_margin_is_named_once(stage: &Stage) {
    let fleet = fleet(1);
    let locks = stage.build(support::builder(&fleet));

    for (margin, ttl) in [(40, 80), (80, 160), (80, 80), (80, 80)] {
        let guard = block_on(locks.lock(stage.name("risky")).ttl(ttl * SECOND).acquire()).unwrap();
        assert_eq!(guard.at_risk(margin * SECOND).now_or_never().is_some(), margin == ttl);
        block_on(guard.release()).unwrap();
    }

    assert_eq!(
        advice_for(stage, "at_risk with a margin of 80s and a ttl of 80s"),
        ["use a margin of at most 40s, or a ttl of 160s and a max_ttl that allows it"]
    );
}

pub(super) fn renew_limit_of_a_leader_is_named_once(stage: &Stage) {
    let world = Simulated::new();
    let limit = Duration::from_millis(7);

    let advised = world.client(stage);
    drop(world.run(advised.lock(stage.name("limited")).renew_at_most(limit).acquire()).unwrap());
    let _unlimited = world.run(stage.election(&advised, "chief-unlimited").campaign()).unwrap();
    assert!(advice_for(stage, "after 7ms").is_empty());

    let locks = world.build(stage, world.builder().renew_at_most(limit));
    let election = stage.election(&locks, "chief-limited").stop_margin(locks.ttl() / 2);
    let leadership = world.run(election.campaign()).unwrap();
    world.run(leadership.stop_requested());
    drop(leadership);
    world.sim.advance(SECOND);

    stage.only("leadership is lost", "election", &stage.name("chief-limited"));
    assert_eq!(stage.recorder.value("redlock_election_ends_total", &[("end", "renew_limit")]), 1.0);

    drop(world.run(election.campaign()).unwrap());
    assert_eq!(advice_for(stage, "a leader stops renewing after 7ms").len(), 1);
}
