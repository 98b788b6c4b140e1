//! A majority loses its data while another node is cut off. Clients unite the two fleets
//! afterwards.

use futures::executor::block_on;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{LONG, eventually};

use super::roster::{ROSTER, roster};
use super::{builder, connect, is_admitted, marker, start};

/// Three servers. The first two are admitted in a new fleet, and the third is paused in the old
/// one.
fn divided_fleet() -> RedisFleet {
    let fleet = start(3);
    drop(connect(&fleet));
    fleet.server(2).pause().unwrap();
    (0..2).for_each(|node| fleet.server(node).restart().unwrap());
    let founder = block_on(builder(&fleet).build()).unwrap();
    eventually("the new fleet is admitted", || (0..2).all(|node| is_admitted(&founder, node)));
    fleet
}

fn await_one_fleet(locks: &Locks, nodes: &[usize]) {
    let fleet_of = |node| marker(locks, node).map(|marker| marker.node_set.fleet);
    eventually("the nodes are admitted in one fleet", || {
        nodes.iter().all(|&node| is_admitted(locks, node) && fleet_of(node) == fleet_of(nodes[0]))
    });
}

#[test]
fn third_node_joins_a_fleet_whose_roster_was_overwritten() {
    let fleet = divided_fleet();
    // A second founder has written the last roster.
    let sets = roster(fleet.server(0)).split_once('\n').unwrap().1.to_owned();
    for node in 0..2 {
        fleet.server(node).command(&["SET", ROSTER, &format!("1 feed\n{sets}")]).unwrap();
    }
    fleet.server(2).resume().unwrap();
    let locks = block_on(builder(&fleet).build()).unwrap();
    await_one_fleet(&locks, &[0, 1, 2]);
    let whole = format!("1 {:016x}\n{sets}", marker(&locks, 0).unwrap().node_set.fleet);
    eventually("every node has the roster", || fleet.iter().all(|server| roster(server) == whole));
    fleet.server(0).kill();
    drop(block_on(locks.lock("job").wait_at_most(LONG).acquire()).unwrap());
}

/// The client cannot tell a dead server from one that completes the quorum of other clients.
#[test]
fn two_fleets_without_a_quorum_unite_beside_an_empty_server() {
    let fleet = divided_fleet();
    fleet.server(0).kill();
    fleet.server(2).resume().unwrap();
    let locks = block_on(builder(&fleet).build()).unwrap();
    eventually("the error gives the advice", || {
        let error = block_on(locks.lock("job").try_acquire()).err();
        error.is_some_and(|error| error.to_string().contains("start an empty server"))
    });
    fleet.server(0).restart().unwrap();
    await_one_fleet(&locks, &[0, 1, 2]);
    drop(block_on(locks.lock("job").wait_at_most(LONG).acquire()).unwrap());
}
