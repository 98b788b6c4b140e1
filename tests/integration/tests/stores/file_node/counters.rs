//! Fencing counters rise despite changes of the wall clock, and despite their own removal.

use redlock::FencingToken;
use redlock_testkit::asking::raise;
use redlock_testkit::moved_env::MovedEnv;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: i64 = 3_600_000_000;

#[test]
fn counter_keeps_rising_after_a_large_raise() {
    let directory = Directory::new();
    let (node, other) = (directory.node(), directory.node());
    let far = token(&node, "a", 1, 60_000) + 10_000_000_000_000;
    assert!(is_granted(&raise(&node, "a", 1, far)));
    release(&node, "a", 1).unwrap();
    assert!(token(&other, "a", 1, 60_000) > far);
    assert_eq!(counter(raise(&node, "a", 1, u64::MAX)), FencingToken::MAX, "there is nothing above it");
}

#[test]
fn unused_files_are_swept_without_lowering_counters() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    let node = start(directory.config(), Arc::clone(&env) as _);
    let first = token(&node, "first", 1, 20);
    assert!(first.abs_diff(env.wall_micros()) < 10_000_000, "{first} does not follow the wall clock");
    assert!(is_granted(&acquire(&node, "held", 1, 1_000_000_000)));
    let mut kept = acquisition("kept", 1, 20);
    kept.fence = Some(Fence::new(0, 1, Duration::from_secs(3_600)));
    assert!(is_granted(&block_on(Arc::clone(&node).acquire(kept))));

    for round in 0..300 {
        token(&node, &format!("used once {round}"), 1, 20);
        // This exceeds the retention of the counters.
        env.pass(3 * SECOND);
    }

    let files = directory.files();
    assert!(files.len() < 150, "{} files", files.len());
    assert!(!files.iter().any(|path| path.ends_with("first")));
    assert!(files.iter().any(|path| path.ends_with("kept")), "for as long as it was asked for");
    refusal(acquire(&node, "held", 2, 20), RefusalReason::Held);

    // The wall clock alone would give a smaller token.
    env.set_wall(-HOUR);
    assert!(token(&node, "first", 2, 20) > first);
}

#[test]
fn short_lived_clients_sweep_past_files_that_stay() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    let node = start(directory.config(), Arc::clone(&env) as _);
    let mut last = 0;
    for item in 0..40 {
        token(&node, &format!("held-{item}"), 1, 10_000_000);
        last = token(&node, &format!("early-{item}"), 1, 600_000);
    }
    let foreign = directory.files()[0].with_file_name("notes");
    fs::write(&foreign, "no record").unwrap();
    fs::write(foreign.parent().unwrap().with_file_name("sweep"), "damaged").unwrap();
    env.pass(1_000 * SECOND);

    for item in 0..40 {
        let before = directory.files().len();
        let client = start(directory.config(), Arc::clone(&env) as _);
        token(&client, &format!("late-{item}"), 1, 600_000);
        assert!(directory.files().len() + 12 > before, "one run removed more than a batch");
    }

    let files = directory.files();
    assert!(!files.iter().any(|file| file.to_str().unwrap().contains("/early-")), "{files:?}");
    assert_eq!(files.len(), 81, "a held lock or a foreign file is gone");
    env.set_wall(-HOUR);
    assert!(token(&node, "early-39", 2, 20) > last);
}
