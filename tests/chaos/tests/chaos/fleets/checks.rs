//! The checks that local processes and containers share.

use std::path::Path;
use std::time::Duration;

use futures::executor::block_on;
use redlock::config::Config;
use redlock_chaos::fleet::{Action, Fleet, FleetError, ask};
use redlock_testkit::support::{LIMIT, eventually};

use super::client::{KEY, PATIENT, answers, connects, info, set, urls, value};

pub(crate) fn killed_node_restarts_with_its_keys(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "kept");
    let (address, run) = (fleet.addresses(), info(&fleet, 0, "run_id"));
    fleet.act(0, Action::Kill).unwrap();
    assert!(!answers(&fleet, 0));
    fleet.act(0, Action::Kill).unwrap();
    fleet.act(0, Action::Start).unwrap();
    assert_eq!(value(&fleet, 0).as_deref(), Some("kept"));
    assert_eq!(fleet.addresses(), address);
    let second_run = info(&fleet, 0, "run_id");
    assert_ne!(second_run, run);
    fleet.act(0, Action::Start).unwrap();
    assert_eq!(info(&fleet, 0, "run_id"), second_run, "one that runs is left alone");
}

pub(crate) fn empty_start_loses_all_keys(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "forgotten");
    for _ in 0..2 {
        fleet.act(0, Action::Kill).unwrap();
        fleet.act(0, Action::StartEmpty).unwrap();
        assert_eq!(value(&fleet, 0), None);
        set(&fleet, 0, KEY, "forgotten too");
    }
}

pub(crate) fn running_node_refuses_an_empty_start(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "kept");
    let error = fleet.act(0, Action::StartEmpty).unwrap_err().to_string();
    assert!(error.contains("kill it first") && error.contains(&fleet.addresses()[0]), "{error}");
    assert_eq!(value(&fleet, 0).as_deref(), Some("kept"));
}

pub(crate) fn paused_node_accepts_connections_without_replying(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "kept");
    let run = info(&fleet, 0, "run_id");
    fleet.act(0, Action::Pause).unwrap();
    assert!(connects(&fleet.addresses()[0]));
    assert!(!answers(&fleet, 0));
    fleet.act(0, Action::Resume).unwrap();
    assert_eq!(value(&fleet, 0).as_deref(), Some("kept"));
    assert_eq!(info(&fleet, 0, "run_id"), run);
    fleet.act(0, Action::Resume).unwrap();
}

pub(crate) fn a_paused_node_can_be_killed(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "kept");
    fleet.act(0, Action::Pause).unwrap();
    fleet.act(0, Action::Kill).unwrap();
    fleet.act(0, Action::Start).unwrap();
    assert_eq!(value(&fleet, 0).as_deref(), Some("kept"));
}

pub(crate) fn flush_deletes_keys_without_a_restart(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "flushed");
    let run = info(&fleet, 0, "run_id");
    fleet.act(0, Action::Flush).unwrap();
    assert_eq!(value(&fleet, 0), None);
    assert_eq!(info(&fleet, 0, "run_id"), run);
    // The flush is in the AOF too.
    fleet.act(0, Action::Kill).unwrap();
    fleet.act(0, Action::Start).unwrap();
    assert_eq!(value(&fleet, 0), None);
}

pub(crate) fn backup_acts_like_a_replica(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "kept");
    let (run, history) = (info(&fleet, 0, "run_id"), info(&fleet, 0, "master_replid"));
    fleet.act(0, Action::BackUp).unwrap();
    assert_eq!(value(&fleet, 0).as_deref(), Some("kept"));
    assert_eq!(info(&fleet, 0, "run_id"), run);
    assert_ne!(info(&fleet, 0, "master_replid"), history, "as when the first replica is attached");
    eventually("it is gone", || info(&fleet, 0, "connected_slaves") == "0");
}

pub(crate) fn full_node_refuses_writes_and_keeps_its_keys(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "kept");
    fleet.act(0, Action::Fill).unwrap();
    let refused = ask(&urls(&fleet)[0], &["SET", KEY, "new"], LIMIT).unwrap_err();
    assert!(refused.contains("OOM"), "{refused}");
    assert_eq!(value(&fleet, 0).as_deref(), Some("kept"));
    fleet.act(0, Action::Free).unwrap();
    set(&fleet, 0, KEY, "new");
}

pub(crate) fn lock_keys_are_those_under_the_prefix(fleet: impl Fleet) {
    assert_eq!(fleet.lock_keys(0, "redlock").unwrap(), [""; 0]);
    for key in [KEY, "redlock:b", "#redlock:aux:{redlock:a}", "#redlock:marker"] {
        set(&fleet, 0, key, "1");
    }
    assert_eq!(fleet.lock_keys(0, "redlock").unwrap(), [KEY, "redlock:b"]);
    assert_eq!(fleet.lock_keys(0, "red").unwrap(), [""; 0]);
    fleet.act(0, Action::Kill).unwrap();
    let error = fleet.lock_keys(0, "redlock").unwrap_err().to_string();
    assert!(error.contains(&fleet.addresses()[0]), "{error}");
}

pub(crate) fn an_action_hits_its_node_alone(fleet: impl Fleet) {
    set(&fleet, 0, KEY, "first");
    set(&fleet, 1, KEY, "second");
    fleet.act(1, Action::Flush).unwrap();
    fleet.act(1, Action::Kill).unwrap();
    assert_eq!(value(&fleet, 0).as_deref(), Some("first"));
    let error = fleet.act(2, Action::Kill).unwrap_err().to_string();
    assert!(error.contains("node 2") && error.contains("has 2, from 0"), "{error}");
}

pub(crate) fn clients_lock_by_the_configuration(fleet: impl Fleet) {
    let text = fleet.config(&fleet.addresses()) + PATIENT;
    let config = Config::from_toml_str(&text, Path::new("redlock.toml")).unwrap();
    let locks = block_on(config.into_builder().unwrap().init()).unwrap();
    let guard = block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap();
    eventually("every node has the lock", || {
        (0..3).all(|node| fleet.lock_keys(node, "redlock").unwrap() == [KEY])
    });
    block_on(guard.release()).unwrap();
    block_on(locks.shutdown(LIMIT));
    assert!((0..3).all(|node| fleet.lock_keys(node, "redlock").unwrap().is_empty()));
}

pub(crate) fn dropped_fleet_stops_its_servers(fleet: impl Fleet) {
    let addresses = fleet.addresses();
    assert!(addresses.iter().all(|address| connects(address)));
    // The cleanup must work in any state of the nodes.
    fleet.act(0, Action::Pause).unwrap();
    fleet.act(1, Action::Kill).unwrap();
    drop(fleet);
    assert!(!addresses.iter().any(|address| connects(address)));
}

pub(crate) fn unsupported_actions_are_refused(fleet: impl Fleet) {
    let step = Duration::from_millis(1);
    let every = [
        Action::Pause,
        Action::Resume,
        Action::Flush,
        Action::Attach,
        Action::Detach,
        Action::BackUp,
        Action::Fill,
        Action::Free,
        Action::Kill,
        Action::Start,
        Action::LosePower,
        Action::Lag,
        Action::Promote,
        Action::ClockForward(step),
        Action::ClockBack(step),
        Action::ClockRight,
        Action::ClockRate(0),
        Action::Kill,
        Action::StartEmpty,
    ];
    for action in every {
        match fleet.act(0, action) {
            Ok(()) => assert!(fleet.can(action), "{action:?}"),
            Err(FleetError::Unsupported { fleet: kind, action: refused }) => {
                assert!(!fleet.can(action), "{action:?}");
                assert_eq!((kind, refused), (fleet.kind(), action));
            }
            Err(error) => panic!("{action:?}: {error}"),
        }
    }
    assert_eq!(value(&fleet, 0), None);
    assert!(
        fleet.server().starts_with("redis ") || fleet.server().starts_with("valkey "),
        "{}",
        fleet.server()
    );
}
