//! Smoke tests: every benchmark runs on real servers and writes its chapter. No test checks a
//! speed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use redlock_bench::document::marks;
use redlock_testkit::child::{Finished, finish};

redlock_testkit::prepare_environment!();

fn documents() -> [PathBuf; 3] {
    ["../../docs/performance.md", "load.md", "loopback.md"]
        .map(|path| Path::new(env!("CARGO_MANIFEST_DIR")).join(path))
}

fn bench(arguments: &[&str]) -> Finished {
    finish(Command::new(env!("CARGO_BIN_EXE_redlock-bench")).args(arguments)).exits(0)
}

/// The lines outside the generated parts.
fn written_by_people(text: &str) -> Vec<&str> {
    let mut made = false;
    let outside = text.lines().filter(|line| {
        made |= line.starts_with("<!-- ") && line.contains(": made by `");
        let is_outside = !made;
        made &= !line.starts_with("<!-- end of ");
        is_outside
    });
    outside.collect()
}

/// Runs a benchmark on a copy of the document in which its chapter is empty. The new chapter must
/// have all `texts`.
fn check_chapter(benchmark: &str, texts: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("performance.md");
    let mut all = documents().into_iter().map(|path| fs::read_to_string(path).unwrap());
    let before = all.find(|text| marks(benchmark).part(text).is_ok()).unwrap();
    fs::write(&path, marks(benchmark).replace(&before, "").unwrap()).unwrap();
    bench(&["all", "--quick", benchmark, "--write", path.to_str().unwrap()]);
    let after = fs::read_to_string(&path).unwrap();
    assert_eq!(written_by_people(&after), written_by_people(&before));
    let chapter = marks(benchmark).part(&after).unwrap();
    assert!(
        ["## ", "Measured with redlock "].iter().chain(texts).all(|text| chapter.contains(text)),
        "{chapter}"
    );
}

/// Defines a test for each benchmark, and `TESTED` with their names.
macro_rules! benchmarks {
    ($($name:ident $($text:literal)*,)*) => {
        const TESTED: &[&str] = &[$(stringify!($name)),*];

        mod writes_its_chapter {
            $(#[test]
            #[ignore = "second tier: needs real time"]
            fn $name() {
                super::check_chapter(&stringify!($name).replace('_', "-"), &[$($text),*]);
            })*
        }
    };
}

benchmarks! {
    latency "| fred, current-thread ",
    throughput,
    production "| 2+2+80 ms, one lock " "| 40 ms, cold start " "| 40 ms, next task "
        "| 2 ms, 2 tasks, no fencing " "| 40 ms, one lock, `try_acquire` " " rslock p99 |",
    round_trips "| `list`, 20 locks " "| from a release to the next holder: a permit ",
    one_key "| `handoff` ",
    overload "**130 readers**" "**Bursts** of 130" "| one weak, `acquire_each` ",
    contention,
    workloads "| 40 ms, 16 permits ",
    stores,
    renewal,
    hung "| 2 dead ",
    failover,
    maintenance "3 replicas with a TTL and `maxExpiration` of 1s elect a leader",
    cost,
    instructions,
}

#[test]
#[ignore = "second tier: needs real time"]
fn workloads_run_on_real_servers() {
    let table = bench(&["workloads", "--real", "300ms"]).stdout;
    assert!(table.contains("three real servers") && table.contains("| 40 ms, memcached, lock "), "{table}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn production_compares_with_another_build() {
    let baseline = env!("CARGO_BIN_EXE_redlock-bench");
    let table =
        bench(&["production", "--only", "2 ms, cold", "--for", "20ms", "--baseline", baseline]).stdout;

    let row = table.lines().find(|line| line.starts_with("| 2 ms, cold start ")).unwrap();
    assert!(table.contains(" redlock/baseline |") && !row.contains(" - |"), "{table}");
}

#[test]
fn every_benchmark_has_a_test() {
    let help = bench(&["--help"]).stdout;
    let commands =
        help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names: Vec<String> = commands
        .filter(|line| line.starts_with("  ") && !line.starts_with("   "))
        .filter_map(|line| line.split_whitespace().next())
        .filter(|name| !["all", "help"].contains(name))
        .map(|name| name.replace('-', "_"))
        .collect();
    assert_eq!(names, TESTED);
}
