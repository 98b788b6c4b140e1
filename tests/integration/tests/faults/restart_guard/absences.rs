//! The stored marker of a node that was admitted while others were down.

use futures::executor::block_on;
use redlock::Locks;
use redlock::testing::servers::RedisServer;
use redlock_testkit::support::{LIMIT, eventually};

use super::{MARKER, MAX_TTL, builder, connect, marker, start};

fn use_once(locks: &Locks) {
    drop(block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap());
}

fn fields(server: &RedisServer) -> Vec<String> {
    let marker = server.command(&["GET", MARKER]).unwrap();
    marker.text().unwrap().split(' ').map(str::to_owned).collect()
}

fn write(server: &RedisServer, fields: &[String]) {
    server.command(&["SET", MARKER, &fields.join(" ")]).unwrap();
}

/// Another client raises the floor, and writes the other twelve fields back as it has read them.
#[test]
fn raised_floor_stays_provisional() {
    let fleet = start(3);
    let locks = connect(&fleet);
    fleet.server(0).kill();
    fleet.server(1).restart().unwrap();
    use_once(&locks);
    let mut marker_of_one = fields(fleet.server(1));
    assert_eq!(marker_of_one.len(), 13, "{marker_of_one:?}");
    let floor: u64 = marker_of_one[9].parse().expect("a floor is what an admitted node has");
    marker_of_one[9] = (floor + 1_000_000).to_string();
    write(fleet.server(1), &marker_of_one);
    eventually("the raised floor is seen, and is provisional still", || {
        let _ = block_on(locks.lock("a").try_acquire());
        marker(&locks, 1).is_some_and(|it| it.floor == Some(floor + 1_000_000) && it.provisional)
    });
    fleet.server(0).restart().unwrap();
    eventually("it is made certain", || marker(&locks, 1).is_some_and(|it| !it.provisional));
    assert_eq!(fields(fleet.server(1)).len(), 13);
}

/// The stored quarantine is over, but the marker has no floor, and another node is dead.
#[test]
fn node_left_in_quarantine_is_admitted_despite_a_dead_one() {
    let fleet = start(3);
    drop(connect(&fleet));
    fleet.server(0).kill();
    let mut marker_of_one = fields(fleet.server(1));
    // A new incarnation, no floor, and a quarantine that ended a minute ago.
    let minute_ago = marker_of_one[7].parse::<u64>().unwrap() - 60_000_000;
    marker_of_one[1] = "00000000000000ab".to_owned();
    marker_of_one[7] = (minute_ago - MAX_TTL.as_micros() as u64).to_string();
    marker_of_one[8] = minute_ago.to_string();
    marker_of_one[9] = "-".to_owned();
    write(fleet.server(1), &marker_of_one);
    let locks = block_on(builder(&fleet).build()).unwrap();
    use_once(&locks);
    assert!(marker(&locks, 1).unwrap().provisional);
}
