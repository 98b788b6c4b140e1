//! Markers that somebody else has changed.

use futures::executor::block_on;
use redlock::BuildError;
use redlock::testing::servers::RedisServer;
use redlock_testkit::support::{LIMIT, eventually};

use super::{MARKER, builder, connect, eventually_forgotten, incarnation, is_admitted, start};

#[test]
fn overwritten_or_deleted_marker_means_data_loss() {
    let fleet = start(3);
    let locks = connect(&fleet);
    for change in [&["SET", MARKER, "x' .. 'y"][..], &["DEL", MARKER]] {
        let before = incarnation(&locks);
        fleet.server(0).command(change).unwrap();
        eventually_forgotten(&locks, before);
        eventually("the quarantine ends", || is_admitted(&locks, 0));
    }
}

#[test]
fn marker_of_the_wrong_type_fails_until_deleted() {
    let fleet = start(3);
    let locks = connect(&fleet);
    let delete = |server: &RedisServer| drop(server.command(&["DEL", MARKER]).unwrap());

    for server in fleet.iter().take(2) {
        // One step replaces it, because a client would write a missing marker.
        server.command(&["RPUSH", "list", "x"]).unwrap();
        server.command(&["RENAME", "list", MARKER]).unwrap();
    }

    eventually("the error names the cause", || {
        block_on(locks.lock("a").try_acquire()).unwrap_err().to_string().contains("WRONGTYPE")
    });
    let refused = block_on(builder(&fleet).build()).unwrap_err().to_string();
    assert!(refused.contains("its marker (#redlock:marker) cannot be read"), "{refused}");

    fleet.iter().take(2).for_each(delete);
    let other = block_on(builder(&fleet).build()).unwrap();
    for locks in [&locks, &other] {
        drop(block_on(locks.lock("a").wait_at_most(LIMIT).acquire()).unwrap());
    }
}

#[test]
fn later_marker_version_fails_and_is_left_alone() {
    let fleet = start(3);
    let locks = connect(&fleet);
    let later = "2 some later version knows what this means";
    for server in fleet.iter().take(2) {
        server.command(&["SET", MARKER, later]).unwrap();
    }
    let refused = block_on(builder(&fleet).build()).unwrap_err();
    let BuildError::Misconfigured { nodes } = &refused else { panic!("{refused}") };
    assert_eq!(nodes.len(), 2);
    assert!(refused.to_string().contains("a later version of this library"), "{refused}");
    // A client that was already connected gets no lock either.
    for _ in 0..20 {
        assert!(!matches!(block_on(locks.lock("a").try_acquire()), Ok(Some(_))));
    }
    for server in fleet.iter().take(2) {
        assert_eq!(server.command(&["GET", MARKER]).unwrap().text(), Some(later));
    }
}
