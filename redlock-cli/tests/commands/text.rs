//! Text from users and servers cannot control the terminal or create a folder.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use crate::support::{Sandbox, finish, redlock};

#[test]
fn control_characters_in_input_are_escaped() {
    const TITLE: &str = "\u{1b}]0;gone\u{7}\u{202e}";
    let long = format!("{TITLE}{}", "x".repeat(10_000));
    let config = format!("/no/{TITLE}.toml");

    for arguments in [
        &["run", "--nodes", "file:///tmp/x", &*long, "true"][..],
        &["status", "--nodes", "file:///tmp/x", &*long],
        &["status", "--config", &config],
        &["run", "--wait", TITLE, "a", "true"],
        &["run", "--nodes", &*long, "a", "true"],
        &[TITLE],
        &["man", TITLE],
    ] {
        let ran = finish(redlock(arguments));
        assert!(ran.code != Some(0) && !ran.stderr.is_empty(), "{arguments:?}");
        let text = ran.stdout + &ran.stderr;
        assert!(!text.contains(['\u{1b}', '\u{7}', '\u{202e}']), "{arguments:?}: {text:?}");
        assert!(text.lines().all(|line| line.chars().count() < 3_000), "{arguments:?}: {text:?}");
    }
}

#[test]
fn json_preserves_any_name() {
    let sandbox = Sandbox::new();
    fs::create_dir(sandbox.path("locks")).unwrap();
    let names = [&b"a\nb"[..], b"a\\nb", b"\xff", "\u{202e}".as_bytes()];
    let mut status = sandbox.redlock("status", &["--json"]);
    let view = finish(status.args(names.map(OsStr::from_bytes))).exits(0).json();
    let expected = [("a\nb", "610a62"), ("a\\nb", "615c6e62"), ("\\xff", "ff"), ("\u{202e}", "e280ae")];
    for (lock, (name, hex)) in view["locks"].as_array().unwrap().iter().zip(expected) {
        assert_eq!((&lock["name"], &lock["name_hex"]), (&name.into(), &hex.into()));
    }
}

#[test]
fn reading_makes_no_folder() {
    let sandbox = Sandbox::new();
    let nodes = format!("{}/typo/deep", sandbox.nodes());
    for command in [&["status"][..], &["status", "a"], &["doctor"]] {
        finish(redlock(command).args(["--nodes", &nodes])).exits(69).prints("there is no such directory");
    }
    assert_eq!(fs::read_dir(sandbox.path("")).unwrap().count(), 0);
}
