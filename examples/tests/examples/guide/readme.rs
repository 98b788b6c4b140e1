//! The program of the README.

use std::path::Path;
use std::process::Command;

use redlock::testing::servers::RedisFleet;
use redlock_testkit::child::Process;

fn issue_invoice(servers: &RedisFleet, folder: &Path) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_invoice"));
    Process::start(command.env("REDLOCK_NODES", servers.urls().join(",")).current_dir(folder))
}

#[test]
fn concurrent_copies_issue_consecutive_numbers() {
    let servers = crate::fleet();
    let folder = tempfile::tempdir().unwrap();

    let copies = [(); 3].map(|()| issue_invoice(&servers, folder.path()));
    let mut lines = copies.map(|copy| copy.finish().exits(0).stdout);

    lines.sort();
    assert_eq!(lines, [1, 2, 3].map(|number| format!("issued invoice {number}\n")));
}

#[test]
fn program_needs_a_majority() {
    let servers = crate::fleet();
    let folder = tempfile::tempdir().unwrap();

    servers.server(0).kill();
    issue_invoice(&servers, folder.path()).finish().exits(0).prints("issued invoice 1");

    servers.server(1).kill();
    issue_invoice(&servers, folder.path()).finish().exits(1);
    assert!(!folder.path().join("invoices/2.txt").exists());
}
