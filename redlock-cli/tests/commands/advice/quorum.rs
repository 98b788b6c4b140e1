//! The command beside a service whose quorum is larger than a majority.

use redlock::testing::servers::RedisFleet;

use crate::support::{at, client, configured, finish, fleet, hidden, listed, on};

#[test]
fn larger_quorum_is_named_and_the_advice_works() {
    let fleet = RedisFleet::start(3).unwrap();
    let service = client(&fleet.urls()).quorum(3).init_blocking().unwrap();
    let guard = service.lock("payout").acquire().unwrap();

    let refused = finish(on(&fleet, &["run", "job", "true"])).exits(78);
    refused.reports("a quorum of 3 of the 3 nodes, but this one uses 2").reports("set quorum = 3");
    finish(listed(&fleet, &["run", "-w", "20", "job", "true"])).exits(78).reports("quorum has no flag");

    let advised = |arguments: &[&str]| finish(configured(&fleet.urls(), "quorum = 3", arguments));
    advised(&["wait"]).exits(0);
    advised(&["run", "-w", "20", "job", "true"]).exits(0);
    advised(&["run", "-n", "payout", "true"]).exits(1);
    guard.release().unwrap();
}

#[test]
fn change_of_nodes_does_not_lock_the_service_out() {
    let fleet = RedisFleet::start(4).unwrap();
    let urls = fleet.urls();
    let members = &urls[..3];
    let spare = &urls[3];
    let service = client(members).quorum(3);
    drop(service.clone().init_blocking().unwrap());

    let old = hidden(&urls[0]);
    let new = hidden(spare);
    for change in [&["add", &new][..], &["remove", &old], &["replace", &old, &new]] {
        finish(at(members, &[&["nodes"], change, &["--yes"]].concat())).reports("more than a majority");
    }

    service.build_blocking().unwrap().lock("payout").acquire().unwrap().release().unwrap();
}

#[test]
fn init_changes_the_quorum() {
    let fleet = fleet(3);

    finish(configured(&fleet.urls(), "quorum = 3", &["run", "job", "true"]))
        .exits(78)
        .reports("redlock init");
    finish(configured(&fleet.urls(), "quorum = 3", &["init", "--yes"])).exits(0);
    finish(on(&fleet, &["init"])).exits(64).prints("has a configuration file with quorum = 3");

    let service = client(&fleet.urls()).quorum(3).build_blocking().unwrap();
    service.lock("payout").acquire().unwrap().release().unwrap();
}

#[test]
fn added_node_needs_the_stated_quorum_removed() {
    let fleet = RedisFleet::start(4).unwrap();
    let urls = fleet.urls();
    let members = &urls[..3];
    drop(client(members).init_blocking().unwrap());
    let job = ["run", "-w", "20", "job", "true"];

    finish(configured(members, "quorum = 2", &["nodes", "add", &hidden(&urls[3]), "--yes"]))
        .exits(75)
        .prints("If a configuration sets `quorum`, remove that key");

    finish(configured(&urls, "nodeSet = 1\nquorum = 2", &job)).exits(78);
    finish(configured(&urls, "nodeSet = 1", &job)).exits(0);
}
