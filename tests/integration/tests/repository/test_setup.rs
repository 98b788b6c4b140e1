//! The tests adapt to the machine that runs them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use redlock_testkit::child::{finish, path_with};

const GIB: u64 = 1 << 30;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The number of tests for a machine with this many usable CPUs, and these files below its root.
fn test_threads(cpus: u32, files: &[(&str, &str)]) -> u32 {
    let root = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let file = root.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, format!("{content}\n")).unwrap();
    }

    // A shell writes the program, because a child of another test could keep our file open.
    let script = r#"printf '#!/bin/sh\necho %s\n' "$1" >nproc; chmod +x nproc; exec "$0" 4 "$PWD""#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).arg(repository().join(".ci/test-threads")).arg(cpus.to_string());
    shell.env("PATH", path_with(root.path().join("nproc"))).current_dir(&root);

    finish(shell).exits(0).stdout.trim().parse().unwrap()
}

#[test]
fn number_of_tests_follows_the_usable_cpus() {
    assert_eq!([1, 2, 64].map(|cpus| test_threads(cpus, &[])), [4, 8, 32]);
}

#[test]
fn number_of_tests_respects_a_cpu_quota() {
    let unified = ("proc/self/cgroup", "0::/user/job");
    let unlimited = ("sys/fs/cgroup/user/job/cpu.max", "max 100000");
    assert_eq!(test_threads(64, &[unified, unlimited]), 32);
    assert_eq!(test_threads(64, &[unified, unlimited, ("sys/fs/cgroup/user/cpu.max", "150000 100000")]), 6);
    assert_eq!(test_threads(64, &[unified, ("sys/fs/cgroup/cpu.max", "10000 100000")]), 1);

    // With cgroup v1, a container is told its path on the host, but sees only its own folder.
    let legacy = ("proc/self/cgroup", "5:cpuset:/other\n4:cpu,cpuacct:/docker/1a2b");
    let period = ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000");
    for (quota, threads) in [("200000", 8), ("-1", 32)] {
        assert_eq!(
            test_threads(64, &[legacy, period, ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", quota)]),
            threads
        );
    }
}

#[test]
fn number_of_tests_respects_the_memory() {
    let groups = ("proc/self/cgroup", "4:memory:/job\n0::/job");
    let limit = GIB.to_string();

    for file in [
        ("proc/meminfo", "MemTotal:       67108864 kB\nMemAvailable:    1048576 kB"),
        ("sys/fs/cgroup/job/memory.max", &limit),
        ("sys/fs/cgroup/memory/job/memory.limit_in_bytes", &limit),
    ] {
        assert_eq!(test_threads(64, &[groups, file]), 4, "{file:?}");
    }
    assert_eq!(test_threads(2, &[groups, ("sys/fs/cgroup/job/memory.max", "max")]), 8);
}

#[test]
fn every_binary_that_starts_programs_prepares_its_environment() {
    let mut binaries = Vec::new();
    for package in ["examples", "redlock-cli", "tests/bench", "tests/chaos", "tests/integration"] {
        for entry in fs::read_dir(repository().join(package).join("tests")).unwrap() {
            let path = entry.unwrap().path();
            binaries.push(if path.is_dir() { path.join("main.rs") } else { path });
        }
    }

    assert!(binaries.len() > 10, "{binaries:?}");
    for binary in binaries {
        let source = fs::read_to_string(&binary).unwrap();
        assert!(source.contains("\nredlock_testkit::prepare_environment!();"), "{}", binary.display());
    }
}

#[test]
fn workflow_has_one_job_for_each_step() {
    let script = fs::read_to_string(repository().join(".ci/run")).unwrap();
    let workflow = fs::read_to_string(repository().join(".github/workflows/ci.yml")).unwrap();
    let (on_push, nightly) = workflow.split_once("\n  nightly:\n").unwrap();

    for (list, jobs) in [("\ndefault_steps=(", on_push), ("\nfull_steps=(", nightly)] {
        let defined = script.split_once(list).unwrap().1.split_once(')').unwrap().0;
        let mut defined: Vec<&str> = defined.split_whitespace().collect();
        let groups = jobs.lines().filter_map(|line| line.split_once(", steps: ")?.1.strip_suffix(" }"));
        let mut run: Vec<&str> = groups.flat_map(str::split_whitespace).collect();

        defined.sort_unstable();
        run.sort_unstable();
        assert_eq!(run, defined);
    }
}
