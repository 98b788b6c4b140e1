//! `redlock revoke` on real servers.

use redlock::testing::servers::RedisFleet;

use crate::processes::is_alive;
use crate::support::{Process, evict, finish, fleet, on, quick, side_by_side};

#[test]
fn revoked_command_ends_and_the_next_runs() {
    let fleet = fleet(3);
    let script = "trap 'echo told; exit 0' TERM; echo $$; while :; do sleep 0.2; done";
    let mut stuck = Process::start(on(&fleet, &["run", "--ttl", "6", "nightly", "bash", "-c", script]));
    let pid = stuck.number();
    finish(on(&fleet, &["revoke", "nightly"]))
        .exits(0)
        .prints("revoked: the lock has ended\n")
        .reports("nightly is held by ")
        .reports(" (bash) for ");
    finish(on(&fleet, &["run", "-w", "30", "nightly", "true"])).exits(0);
    assert_eq!(stuck.line(), "told");
    stuck.finish().exits(75).reports("the lock was revoked; stopping the command");
    assert!(!is_alive(pid));
    finish(on(&fleet, &["revoke", "nightly"])).exits(0).prints("nobody holds the lock\n");
}

#[test]
fn stubborn_command_is_killed_before_the_next_runs() {
    let fleet = fleet(3);
    let script = "trap '' TERM; echo $$; while :; do sleep 1000; done";
    let mut deaf =
        Process::start(on(&fleet, &["run", "--ttl", "6", "--slots", "2", "import", "bash", "-c", script]));
    let pid = deaf.number();
    let slot = [0, 1].into_iter().find(|slot| {
        let ran = finish(on(&fleet, &["revoke", "--slot", &slot.to_string(), "import"])).exits(0);
        ran.stdout.starts_with("revoked")
    });
    assert!(slot.is_some() && !is_alive(pid));
    deaf.finish().exits(75);
}

#[test]
fn advice_to_force_frees_a_long_lock_and_a_long_permit() {
    side_by_side([(&[][..], &[][..]), (&["--slots", "1"], &["--slot", "0"])], |(slots, slot)| {
        let fleet = RedisFleet::start(1).unwrap();
        let call = |words: &[&[&str]]| quick(&fleet.urls(), &words.concat());
        finish(call(&[&["init", "--yes"]])).exits(0);

        let mut holder =
            Process::start(call(&[&["run"], slots, &["a", "sh", "-c", "echo; exec sleep 1000"]]));
        holder.line();
        let key = &fleet.server(0).lock_keys().unwrap()[0];
        fleet.server(0).command(&["PEXPIRE", key, "3600000"]).unwrap();

        finish(call(&[&["revoke"], slot, &["a"]])).exits(75).reports("revoke --force");
        finish(call(&[&["revoke", "--force"], slot, &["a"]]))
            .exits(0)
            .reports("--force waits for the end of the holder's validity")
            .prints("revoked: the lock has ended\n");
        holder.finish().exits(75);
        finish(call(&[&["run", "-w", "30"], slots, &["a", "true"]])).exits(0);
    });
}

#[test]
fn revocation_is_tried_although_one_node_evicts_and_another_is_down() {
    let fleet = fleet(3);
    evict(fleet.server(1));
    fleet.server(2).kill();

    finish(on(&fleet, &["revoke", "a"])).exits(78).reports("a was not revoked");
}

#[test]
fn failed_revocation_is_reported() {
    let fleet = fleet(3);
    fleet.iter().take(2).for_each(|server| server.kill());
    finish(on(&fleet, &["revoke", "a"]))
        .exits(69)
        .reports("a was not revoked: 2 of the nodes must take part, but too few can");
}

#[test]
fn foreign_key_without_a_ttl_is_kept_and_the_advice_works() {
    let fleet = fleet(1);
    let server = fleet.server(0);
    server.command(&["SET", "redlock:invoices", "old-owner"]).unwrap();
    let mut waiters = ["run", "elect"].map(|verb| Process::start(on(&fleet, &[verb, "invoices", "true"])));

    finish(on(&fleet, &["revoke", "invoices"])).exits(1).reports("without expiry").reports("DEL PREFIX:NAME");
    for waiter in &mut waiters {
        waiter.wait_for_stderr("its key has no TTL");
    }
    assert!(server.keys().unwrap().iter().any(|key| key == "redlock:invoices"));

    server.command(&["DEL", "redlock:invoices"]).unwrap();
    for waiter in waiters {
        waiter.finish().exits(0);
    }
}
