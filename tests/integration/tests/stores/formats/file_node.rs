//! The files of each format, in a new directory.
//!
//! The profile `no-namespaces` leaves out the inner modules, so keep their names.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use redlock_testkit::servers::directory_on_disk;
use tempfile::TempDir;

use super::fixture::{Clocks, content};
use super::*;

const FILE: &str = "directory.toml";

/// A directory with the files of a fixture.
struct Directory {
    root: TempDir,
    /// The folder of the clock, which has the locks.
    folder: PathBuf,
}

impl Directory {
    /// Loads a fixture as if this boot and this time namespace had written it.
    fn load(fixture: &Fixture) -> Self {
        Self::load_as(fixture, &own_folder())
    }

    /// Loads a fixture, and gives this name to the folder of its clock.
    fn load_as(fixture: &Fixture, folder: &str) -> Self {
        Self::load_into(directory_on_disk().unwrap(), fixture, folder)
    }

    fn load_into(root: TempDir, fixture: &Fixture, folder: &str) -> Self {
        let files = fixture.saved["files"].as_table().unwrap();
        let saved_folder = files.keys().find_map(|name| name.strip_suffix("/alive")).unwrap();

        for (name, value) in files {
            let path = root.path().join(name.replace(saved_folder, folder));
            if name.ends_with('/') {
                fs::create_dir_all(path).unwrap();
            } else {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, content(value)).unwrap();
            }
        }
        Self { folder: root.path().join(folder), root }
    }

    fn connect(&self, clocks: Clocks) -> Locks {
        let url = format!("file://{}", self.root.path().display());
        block_on(clocks.client().nodes([url]).build()).unwrap()
    }

    fn has(&self, file: &str) -> bool {
        self.folder.join(file).exists()
    }
}

fn own_folder() -> String {
    let namespace = fs::metadata("/proc/self/ns/time").map_or(0, |namespace| namespace.ino());
    format!("clock-{}-{namespace}", boot_id())
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().trim().to_owned()
}

/// All stored counters are ahead of this wall clock, so a token can only rise if they are read.
fn set_back(fixture: &Fixture) -> Clocks {
    let saved = fixture.clocks();
    Clocks { wall: saved.wall - HOUR, ..saved }
}

#[test]
fn tokens_rise_even_if_the_clock_was_set_back() {
    for fixture in Fixture::of_each_format(FILE) {
        let directory = Directory::load(&fixture);
        assert_token_rises(&directory.connect(set_back(&fixture)), &fixture, "released");
    }
}

#[test]
fn holders_keep_their_locks_and_descriptions() {
    for fixture in Fixture::of_each_format(FILE) {
        let directory = Directory::load(&fixture);
        assert_holders_remain(&directory.connect(fixture.clocks()), &fixture);
    }
}

#[test]
fn reboot_frees_the_locks_and_tokens_rise_above_the_mark() {
    for fixture in Fixture::of_each_format(FILE) {
        let directory = Directory::load_as(&fixture, "clock-0-0");
        let locks = directory.connect(set_back(&fixture));

        assert_token_rises(&locks, &fixture, "held");
        assert_token_rises(&locks, &fixture, "released");
    }
}

#[test]
fn periods_continue_after_a_reboot() {
    for fixture in Fixture::with_lock(FILE, "nightly") {
        let directory = Directory::load_as(&fixture, "clock-0-0");
        assert_period_remains(&directory.connect(fixture.clocks()), &fixture);
    }
}

#[test]
fn records_without_a_description_keep_their_locks_and_counters() {
    let fixture = Fixture::load("1/undescribed.toml");
    let directory = Directory::load(&fixture);
    let locks = directory.connect(set_back(&fixture));

    assert!(is_refused(locks.lock("held")));
    assert_token_rises(&locks, &fixture, "released");
}

#[test]
fn sweep_creates_a_missing_floor_lock() {
    let fixture = Fixture::load("1/directory.toml");
    let directory = Directory::load(&fixture);
    assert!(!directory.has("floor.lock"));
    let after_retention = Clocks { uptime: fixture.clocks().uptime + HOUR, ..set_back(&fixture) };
    let locks = directory.connect(after_retention);

    // The first new file starts a sweep.
    next_token(locks.lock("new"));

    assert!(!directory.has("locks/redlock:released"));
    assert_token_rises(&locks, &fixture, "released");
}

mod containers {
    use std::env;
    use std::process::Command;

    use redlock_testkit::child::finish;
    use redlock_testkit::this_test;

    use super::*;

    /// Set in the process whose temporary files are on the small file system.
    const IS_INSIDE: &str = "ON_SMALL_FILE_SYSTEM";

    /// Runs the calling test again, with its temporary files on a file system with few inodes.
    fn rerun_on_small_file_system() {
        let disk = tempfile::tempdir().unwrap();
        let test = this_test();
        let script = r#"mount -t tmpfs -o nr_inodes=64 none "$TMPDIR" && exec "$@""#;

        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c", script, "sh"]);
        command.arg(test.get_program()).args(test.get_args());
        command.envs(test.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.env("TMPDIR", disk.path()).env(IS_INSIDE, "1");
        finish(command).exits(0).prints(" 1 passed;");
    }

    #[test]
    fn full_directory_recovers_without_a_floor_lock() {
        if env::var_os(IS_INSIDE).is_none() {
            return rerun_on_small_file_system();
        }

        // A new lock needs two inodes on tmpfs, and this format has two released locks.
        let fixture = Fixture::load("3/directory.toml");
        let directory = Directory::load_into(TempDir::new().unwrap(), &fixture, &own_folder());
        let locks = directory.connect(fixture.clocks());
        let others: Vec<_> = std::iter::from_fn(|| tempfile::tempfile().ok()).collect();

        next_token(locks.lock("new"));

        assert!(!directory.has("floor.lock") && !directory.has("locks/redlock:released"));
        drop(others);
        assert_token_rises(&directory.connect(set_back(&fixture)), &fixture, "released");
        assert!(is_refused(locks.lock("held")));
    }
}

mod time_namespace {
    use super::*;

    /// No namespace has the id 1, so only the file `offsets` shows that the folder has our clock.
    #[test]
    fn folder_that_containers_shared_keeps_its_locks() {
        let fixture = Fixture::load("4/containers.toml");
        let directory = Directory::load_as(&fixture, &format!("clock-{}-1", boot_id()));

        assert_holders_remain(&directory.connect(fixture.clocks()), &fixture);
    }
}
