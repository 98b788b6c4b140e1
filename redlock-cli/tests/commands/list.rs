//! `redlock list` on real servers.

use serde_json::Value;

use crate::support::{client, finish, fleet, on, set_scan};

#[test]
fn all_locks_that_are_held_are_shown_with_their_holders() {
    let fleet = fleet(3);
    let list = |arguments: &[&str]| finish(on(&fleet, &[&["list"], arguments].concat()));
    set_scan(&fleet, false);
    list(&[]).exits(78).reports("listing locks needs the ACL permission +scan");
    set_scan(&fleet, true);
    assert_eq!(list(&[]).exits(0).stdout, "No lock is held.\n");

    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let _guard = locks.lock("invoice:42").description("nightly\nrun").acquire().unwrap();
    let permit = locks.semaphore("import", 3).acquire().unwrap();
    drop(locks.lock("released").acquire().unwrap());
    let pid = std::process::id();
    list(&[])
        .exits(0)
        .prints(&format!("  import (slot {})  ", permit.slot()))
        .prints("  invoice:42  ")
        .prints(&format!(" pid {pid} (nightly\\nrun)\n"));
    let listed = list(&["--json"]).exits(0).json();
    let names: Vec<&Value> = listed["locks"].as_array().unwrap().iter().map(|lock| &lock["name"]).collect();
    assert_eq!(names.last(), Some(&&"invoice:42".into()));
    assert!(!names.contains(&&"released".into()), "{listed:#}");
    let shown = &listed["locks"][0];
    assert_eq!((&shown["semaphore"], &shown["slot"]), (&"import".into(), &permit.slot().into()));

    fleet.iter().take(2).for_each(|server| server.kill());
    list(&[]).exits(69).reports("2 nodes must return a usable list of locks, but only 1 did");
}
