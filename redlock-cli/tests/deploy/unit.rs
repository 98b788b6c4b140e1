//! The systemd unit.

use std::fs;
use std::process::Command;

use crate::{deploy, grace, read, seconds};

fn unit() -> String {
    read(&deploy("reports.service"))
}

fn setting(name: &str) -> String {
    let unit = unit();
    let line = unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    line.unwrap_or_else(|| panic!("{name} is not set")).to_owned()
}

#[test]
fn stopping_waits_longer_than_the_work_may_take_to_stop() {
    let words: Vec<String> = setting("ExecStart").split_whitespace().map(str::to_owned).collect();
    assert!(seconds(&setting("TimeoutStopSec")) >= grace(&words) + grace(&words) / 2);
    // Only redlock gets SIGTERM. It stops the service first, and then gives up the leadership.
    assert_eq!(setting("KillMode"), "mixed");
    assert_eq!(setting("Restart"), "always");
}

#[test]
#[ignore = "needs systemd-analyze"]
fn the_unit_is_valid_and_hardened_with_systemd_analyze() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("reports.service");
    // The command is not installed here, and neither is its manual page.
    let here = unit()
        .replace("/usr/local/bin/redlock", env!("CARGO_BIN_EXE_redlock"))
        .replace("Documentation=", "# ");
    fs::write(&file, here).unwrap();
    let verified = Command::new("systemd-analyze").arg("verify").arg(&file).output().unwrap();
    let said = String::from_utf8_lossy(&verified.stderr);
    assert!(verified.status.success() && !said.contains("reports.service"), "{said}");
    let judged = Command::new("systemd-analyze")
        .args(["security", "--offline=true", "--threshold=20", "--no-pager"])
        .arg(&file)
        .output()
        .unwrap();
    assert!(judged.status.success(), "{}", String::from_utf8_lossy(&judged.stdout));
}
