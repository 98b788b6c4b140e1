//! Directories that are cleared while locks are held: at logout, by a cleaner, or by mistake.

use std::fs::File;

use super::*;

/// One way to lose the directory.
type Loss = fn(&Directory);

const LOSSES: [(&str, Loss); 4] = [
    ("removed", |directory| fs::remove_dir_all(directory.path()).unwrap()),
    ("moved away", |directory| {
        fs::rename(directory.path(), directory.path().with_file_name("away")).unwrap();
    }),
    ("emptied", |directory| {
        for entry in fs::read_dir(directory.path()).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { fs::remove_dir_all(path).unwrap() } else { fs::remove_file(path).unwrap() }
        }
    }),
    ("cleared of what lies in its folders", |directory| {
        fs::remove_dir_all(directory.file().parent().unwrap()).unwrap();
    }),
];

#[test]
fn deleted_directory_loses_the_lock_at_renewal() {
    for (loss, lose) in LOSSES {
        let directory = Directory::new();
        let (first, waiting) = (directory.node(), directory.node());
        let mut request = acquisition("a", 1, 60_000);
        // The hint puts this token ahead of the clock.
        request.fence = Some(Fence::new(u64::MAX, 1, Duration::ZERO));
        let before = counter(block_on(Arc::clone(&first).acquire(request)));
        assert!(is_granted(&extend(&first, "a", 1, 60_000)));
        lose(&directory);
        // Neither new clients nor those that had the directory open find the old lock.
        let after = token(&directory.node(), "a", 2, 60_000);
        assert!(after > before, "{loss}: {after} after {before}");
        refusal(extend(&first, "a", 1, 60_000), RefusalReason::Held);
        refusal(acquire(&waiting, "a", 3, 60_000), RefusalReason::Held);
        assert!(!release(&first, "a", 1).unwrap().was_held, "{loss}");
        assert!(is_granted(&extend(&waiting, "a", 2, 60_000)), "{loss}");
    }
}

#[test]
fn directory_in_use_is_locked_against_cleaners() {
    let directory = Directory::new();
    let node = directory.node();
    // systemd-tmpfiles skips a directory if it cannot get this lock.
    let cleaner = File::open(directory.path()).unwrap();
    assert!(flock(&cleaner, NonBlockingLockExclusive).is_err());
    drop(node);
    eventually("it is free again", || flock(&cleaner, NonBlockingLockExclusive).is_ok());
}

#[test]
fn preflight_reports_how_long_the_directory_lasts() {
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let node = start(FileConfig::new(folder.path()), real_env().unwrap());
    let found = block_on(node.examine()).unwrap().findings;
    assert!(
        matches!(found.as_slice(), [finding] if finding.advice().is_some()),
        "it is in memory: {found:?}"
    );
}
