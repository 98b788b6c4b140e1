//! A directory of locks on a small tmpfs, which each test mounts in a namespace of its own.

use crate::support::{Finished, Sandbox, at, finish, wrapped};

/// Each resource with the mount option that limits it.
const LIMITS: [(&str, &str); 2] = [("blocks", "size=64k"), ("inodes", "nr_inodes=24")];

/// `fill` sets the limit, and uses up the rest with files of another program. `disguise` lets the
/// directory pass for one on a disk, which periods require.
const PRELUDE: &str = r#"
    redlock=$0
    mkdir disk
    mount -t tmpfs -o size=8m,nr_inodes=2k none disk
    remount() { mount --options-mode ignore -o "remount,$1" disk; }
    disguise() {
        mkdir lower disk/locks disk/upper disk/work
        mount -t overlay -o lowerdir=lower,upperdir=disk/upper,workdir=disk/work,userxattr none disk/locks
    }
    fill() {
        remount "$LIMIT"
        n=0
        while (echo data >disk/other-$n) 2>/dev/null; do n=$((n + 1)); done
    }
    token() { "$redlock" run -n "$1" printenv REDLOCK_FENCING_TOKEN; }
"#;

#[track_caller]
fn run_script(limit: &str, script: &str) -> Finished {
    let sandbox = Sandbox::new();
    let mut redlock = at(&[format!("file://{}", sandbox.path("disk/locks").display())], &[]);
    redlock.current_dir(sandbox.path("")).env("LIMIT", limit);

    let script = format!("{PRELUDE}{script}");
    finish(wrapped(&["unshare", "--map-root-user", "--mount", "sh", "-exc", &script], &redlock)).exits(0)
}

#[test]
fn small_directory_serves_more_names_than_it_holds() {
    let script = r#"
        remount "$LIMIT"
        for item in $(seq 25); do token "item-$item"; done
        "$redlock" doctor
    "#;
    for (_, limit) in LIMITS {
        run_script(limit, script);
    }
}

/// A stored directory may lack `floor.lock`, which a full file system then cannot create.
#[test]
fn full_directory_recovers_and_keeps_locks_periods_and_tokens() {
    let script = r#"
        disguise
        "$redlock" run --once-per 1h daily true
        "$redlock" run --at-least 30s held true
        first=$(token item)
        token another
        rm disk/locks/clock-*/floor.lock
        fill

        token new
        test ! -e disk/locks/clock-*/locks/*item
        test "$(sed -n 2p disk/locks/clock-*/floor)" -ge "$first"
        test "$(token item)" -gt "$first"
        test -z "$(token held)"
        test -z "$("$redlock" run --once-per 1h daily echo again)"
        test -s disk/other-0
    "#;
    for (_, limit) in LIMITS {
        run_script(limit, script);
    }
}

#[test]
fn full_directory_has_space_for_a_mark_and_a_period() {
    for script in ["rm disk/locks/mark; fill; token a", r#"fill; "$redlock" run -n --once-per 1h a true"#] {
        for (_, limit) in LIMITS {
            run_script(limit, &format!("disguise; for name in a b c d e f; do token $name; done; {script}"));
        }
    }
}

#[test]
fn doctor_reports_a_full_directory_and_its_trial_frees_space() {
    let script = r#"
        for name in a b c d e f; do token $name; done
        fill
        "$redlock" doctor || echo "exit code $?"
        "$redlock" doctor --try
        "$redlock" doctor
    "#;
    for (resource, limit) in LIMITS {
        run_script(limit, script)
            .prints(&format!("no {resource} left"))
            .prints("again with --try")
            .prints("A directory is full")
            .prints("exit code 1");
    }
}

#[test]
fn directory_without_unused_files_recovers_by_the_advice() {
    for remedy in ["rm disk/other-*", "remount size=50m,nr_inodes=50k"] {
        let script = format!(
            r#"
            "$redlock" run --at-least 30s held true
            fill
            "$redlock" doctor --try && exit 1
            {remedy}
            "$redlock" doctor --try
            "#
        );
        run_script("size=64k", &script).prints("enlarge the file system or delete files outside");
    }
}
