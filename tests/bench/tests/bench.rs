//! Smoke tests: every benchmark runs on real servers. No test checks a speed.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::process::Command;

use redlock_testkit::child::{Finished, finish};

redlock_testkit::prepare_environment!();

fn bench(arguments: &[&str]) -> Finished {
    finish(Command::new(env!("CARGO_BIN_EXE_redlock-bench")).args(arguments)).exits(0)
}

/// Defines a test for each benchmark.
macro_rules! benchmarks {
    ($($name:ident,)*) => {
        mod prints_a_table {
            $(#[test]
            #[ignore = "second tier: needs real time"]
            fn $name() {
                let name = stringify!($name).replace('_', "-");
                let output = super::bench(&["all", "--quick", &name]).stdout;
                assert!(output.lines().any(|line| line.starts_with("| ")), "{output}");
            })*
        }
    };
}

benchmarks! {
    throughput,
    production,
    round_trips,
    overload,
    stores,
    renewal,
    instructions,
}

mod production_writes_in_bulk {
    use redlock_testkit::redis_kind::RedisKind;

    #[test]
    #[ignore = "second tier: needs Redis 8.8"]
    fn on_redis_8_8() {
        let server = RedisKind::Redis8_8.pinned_program().unwrap();
        let row = ["--only", "2 ms, 1000 tasks", "--blocks", "1", "--for", "100ms"];
        let text =
            super::bench(&[&["production", "--server", server.to_str().unwrap()], &row[..]].concat()).stdout;
        assert!(text.contains("run Redis 8.8.") && text.contains("writes batches with `MSETEX`"), "{text}");
    }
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
