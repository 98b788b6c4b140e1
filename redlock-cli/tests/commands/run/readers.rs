//! `redlock run --shared`, and the other subcommands on its lock.

use redlock::testing::servers::RedisFleet;

use crate::support::{Process, eventually, finish, fleet, fleet_with_slow_clocks, on, unguarded};

/// Two readers of `catalog`, which run until their input is closed.
fn readers(fleet: &RedisFleet, ttl: &str) -> [Process; 2] {
    let command = ["run", "-s", "--ttl", ttl, "catalog", "sh", "-c", "echo reading; cat"];
    [(); 2].map(|()| {
        let mut reader = Process::start(on(fleet, &command));
        assert_eq!(reader.line(), "reading");
        reader
    })
}

#[test]
fn a_writer_waits_for_readers_and_holds_back_new_ones() {
    let fleet = fleet(1);
    let readers = readers(&fleet, "30");
    finish(on(&fleet, &["run", "-nv", "catalog", "true"])).exits(1).reports("is shared by 2 readers");
    let writer = Process::start(on(&fleet, &["run", "catalog", "echo", "written"]));
    eventually("a new reader yields", || {
        let late = finish(on(&fleet, &["run", "-snv", "catalog", "true"]));
        late.code == Some(1) && late.stderr.contains("a writer is waiting")
    });
    for mut reader in readers {
        reader.close_stdin();
        reader.finish().exits(0);
    }
    writer.finish().exits(0).prints("written");
}

#[test]
fn status_and_list_show_each_reader() {
    let fleet = fleet(1);
    let _readers = readers(&fleet, "30");
    for (command, each) in [(&["status", "catalog"][..], " (sh): for "), (&["list"], " reader ")] {
        let text = finish(on(&fleet, command)).exits(0);
        assert_eq!(text.stdout.matches(each).count(), 2, "{text}");
        let lock = &finish(on(&fleet, command).arg("--json")).json()["locks"][0];
        assert!(lock["state"] == "held" && lock["shared"] == true, "{lock}");
        assert_eq!(lock["holder"], lock["readers"][0]["holder"]);
        assert_eq!(lock["readers"][1]["holder"]["text"], "sh");
    }
}

#[test]
fn revoke_ends_all_readers() {
    let fleet = fleet(3);
    let readers = readers(&fleet, "6");
    finish(on(&fleet, &["revoke", "catalog"])).exits(0).reports("shared by 2 readers");
    for reader in readers {
        reader.finish().exits(75).reports("revoked");
    }
}

#[test]
fn an_upgrade_is_reported_as_a_wait_for_itself() {
    let nested = ["run", "-s", "a", env!("CARGO_BIN_EXE_redlock"), "run", "-w", "2", "a", "true"];
    finish(on(&fleet(1), &nested)).exits(1).reports("for itself");
}

#[test]
#[cfg(target_os = "linux")] // Only Linux can slow the clock of a server.
fn nested_reader_behind_a_writer_reports_the_deadlock() {
    let fleet = fleet_with_slow_clocks(1);
    let nested = "echo reading; cat; redlock run -s -w 2 a true";
    let mut reader = Process::start(unguarded(&fleet, &["run", "-s", "a", "sh", "-c", nested]));
    assert_eq!(reader.line(), "reading");
    let writer = Process::start(unguarded(&fleet, &["run", "a", "true"]));
    eventually("the writer waits", || {
        finish(unguarded(&fleet, &["status", "a"])).stdout.contains("1 client is waiting")
    });
    reader.close_stdin();
    reader.finish().exits(1).reports("for itself");
    writer.finish().exits(0);
}
