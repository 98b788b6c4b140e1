//! Locks and counters after a reboot or a power failure.

use redlock::node::NodeErrorKind;
use redlock_testkit::moved_env::MovedEnv;

use super::*;

fn on_boot(directory: &Directory, boot: &str, env: &Arc<MovedEnv>) -> Arc<FileNode> {
    start(directory.config().machine(boot, 1), Arc::clone(env) as _)
}

#[test]
fn reboot_frees_locks_and_tokens_keep_rising() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    let before = on_boot(&directory, "first", &env);
    let first = token(&before, "a", 1, 1_000_000);
    drop(before);
    directory.wait_until_unused();
    env.set_wall(-3_600_000_000);
    let after = on_boot(&directory, "second", &env);
    assert!(!look(&after, "a").held);
    assert!(token(&after, "a", 2, 60_000) > first);
    let left = fs::read_dir(directory.path())
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().contains("first"));
    assert_eq!(left.count(), 0, "the locks of the first boot");
}

#[test]
fn tokens_rise_after_a_power_failure() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    let before = on_boot(&directory, "first", &env);
    // At worst, the disk has only the data that was synced before the first request.
    let mark = fs::read(directory.path().join("mark")).unwrap();
    let first = (0..20).map(|round| {
        env.pass(millis(500));
        token(&before, &format!("{round}"), 1, 20)
    });
    let first = first.max().unwrap();
    drop(before);
    fs::remove_dir_all(directory.path()).unwrap();
    fs::create_dir(directory.path()).unwrap();
    fs::write(directory.path().join("mark"), mark).unwrap();
    env.set_wall(-3_600_000_000);
    assert!(token(&on_boot(&directory, "second", &env), "a", 2, 60_000) > first);
}

#[test]
fn counters_never_exceed_the_synced_mark() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    let node = on_boot(&directory, "first", &env);
    let mut last = 0;
    for _ in 0..20 {
        env.pass(Duration::from_secs(45));
        let counter = token(&node, "a", 1, 20);
        let mark = fs::read_to_string(directory.path().join("mark")).unwrap();
        let mark: u64 = mark.lines().nth(1).unwrap().parse().unwrap();
        assert!(counter > last && counter <= mark, "{last} {counter} {mark}");
        last = counter;
    }
}

#[test]
fn record_from_the_future_is_rejected() {
    let directory = Directory::new();
    let env = MovedEnv::new();
    token(&start(directory.config(), Arc::clone(&env) as _), "a", 1, 20);
    env.pass(Duration::from_secs(60));
    let ahead = start(directory.config(), env);
    token(&ahead, "a", 2, 20);
    let refused = acquire(&directory.node(), "a", 3, 20).unwrap_err();
    assert_eq!(refused.kind, NodeErrorKind::Clock, "{refused}");
}

#[test]
fn small_backward_step_is_tolerated() {
    let (directory, envs) = (Directory::new(), [MovedEnv::new(), MovedEnv::new()]);
    let [before, after] = envs.each_ref().map(|env| on_boot(&directory, "first", env));
    let now = redlock::Instant::now();
    envs[0].stop_at(now);
    envs[1].stop_at(now.saturating_sub(Duration::from_micros(50)));
    token(&before, "a", 1, 60_000);
    assert!(look(&after, "a").held);
}

#[test]
fn period_survives_a_reboot_and_is_swept_after_expiry() {
    let (directory, env) = (Directory::new(), MovedEnv::new());
    let runs = |boot: &str, name: &str| {
        let builder = patient().restart_guard(false).node(on_boot(&directory, boot, &env));
        let locks = builder.build_blocking().unwrap();
        let has_run = locks.lock(name).once_per(millis(600_000)).try_acquire().unwrap().is_some();
        locks.shutdown(millis(5_000));
        has_run
    };
    assert!(runs("first", "a"));
    assert!(!runs("second", "a"));
    env.set_wall(3_600_000_000);
    assert!(runs("third", "b"));
    let exists = |name: &str| directory.path().join(format!("periods/{name}.period")).exists();
    assert_eq!(["a", "b"].map(exists), [false, true]);
}
