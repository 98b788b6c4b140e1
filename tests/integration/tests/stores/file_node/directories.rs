//! Valid directories, their permissions, and the errors.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use redlock::BuildError;
use redlock_testkit::asking::release_behind;
use redlock_testkit::child::finish;

use super::*;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

#[test]
fn new_directory_is_private() {
    let directory = Directory::new();
    let node = directory.node();
    token(&node, "a", 1, 60_000);
    assert_eq!(mode(&directory.path()), 0o700);
    assert_eq!(mode(&directory.file()), 0o600);
}

#[test]
fn files_get_the_permissions_of_the_directory() {
    let directory = Directory::new();
    fs::create_dir(directory.path()).unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o2770)).unwrap();
    let node = directory.node();
    token(&node, "a", 1, 60_000);
    for file in [directory.file(), directory.path().join("mark"), directory.path().join("lock")] {
        assert_eq!(mode(&file), 0o660, "{file:?}");
    }
    // A file that is made there belongs to the directory's group as well.
    assert_eq!(mode(directory.file().parent().unwrap()), 0o2770);
}

#[test]
fn denied_access_comes_with_advice() {
    let directory = Directory::new();
    token(&directory.node(), "a", 1, 60_000);
    // Make the parent directory accessible.
    fs::set_permissions(directory.parent.path(), fs::Permissions::from_mode(0o755)).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_holder"));
    command.args(["hold", "a", "10000", &directory.url()]).stdin(Stdio::null());
    if fs::metadata("/proc/self").unwrap().uid() == 0 {
        // Root bypasses permissions, so run as another user. That user needs a readable copy of the
        // program.
        let copy = directory.parent.path().join("holder");
        // The child of another test could inherit a file that this process writes. It could then
        // not be executed.
        finish(Command::new("cp").arg(env!("CARGO_BIN_EXE_holder")).arg(&copy)).exits(0);
        let args: Vec<_> = command.get_args().map(ToOwned::to_owned).collect();
        command = Command::new(copy);
        command.args(args).stdin(Stdio::null()).uid(65_534).gid(65_534);
    } else {
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o000)).unwrap();
    }

    let ran = finish(command);
    let _ = fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o700));
    assert_ne!(ran.code, Some(0));
    ran.reports("ermission denied").reports("as one user");
}

#[test]
fn directory_aliases_are_one_node() {
    let directory = Directory::new();
    drop(directory.node());
    let alias = directory.parent.path().join("alias");
    symlink(directory.path(), &alias).unwrap();
    let urls = [directory.url(), format!("file://{}", alias.display())];
    let other = Directory::new();
    let refused = block_on(patient().nodes(urls).nodes([other.url()]).build()).unwrap_err();
    assert!(matches!(refused, BuildError::SameServer { .. }), "{refused}");
}

#[test]
fn unusable_directory_fails_the_build() {
    let directory = Directory::new();
    fs::write(directory.path(), "").unwrap();
    for (url, expected) in [
        (directory.url(), "cannot create"),
        ("file:///proc/self".to_owned(), "cannot"),
        ("file://elsewhere/run".to_owned(), "another machine"),
    ] {
        let refused = block_on(patient().nodes([url.clone()]).build()).unwrap_err().to_string();
        assert!(refused.contains(expected), "{url}: {refused}");
    }
}

#[test]
fn files_of_a_killed_process_are_removed() {
    let directory = Directory::new();
    let node = directory.node();
    token(&node, "a", 1, 60_000);
    let file = directory.file();
    let new = file.parent().unwrap().with_file_name("new");
    // A process that is killed just after linking its record leaves a file with two names.
    fs::hard_link(&file, new.join("1-0")).unwrap();
    fs::write(new.join("1-1"), "half a rec").unwrap();
    let other = directory.node();
    assert_eq!(fs::read_dir(&new).unwrap().count(), 0);
    refusal(acquire(&other, "a", 2, 60_000), RefusalReason::Held);
}

#[test]
fn long_names_and_prefixes_get_a_file() {
    let directory = Directory::new();
    let prefix = "é".repeat(FileConfig::MAX_PREFIX / 2);
    let node = start(directory.config().prefix(prefix), real_env().unwrap());
    let longest = "/".repeat(LockName::MAX_BYTES);
    let first = token(&node, &longest, 1, 60_000);
    assert!(release(&node, &longest, 1).unwrap().was_held);
    assert!(token(&node, &longest, 2, 60_000) > first);
}

#[test]
fn release_settles_only_expired_requests() {
    let directory = Directory::new();
    let node = directory.node();
    let is_settled = |deadline| release_behind(&node, "a", 1, Some(deadline)).unwrap().settled;
    assert!(!is_settled(from_now(60_000)) && is_settled(from_now(0)));
}
