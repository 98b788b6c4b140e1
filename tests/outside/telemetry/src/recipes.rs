//! The recipes for metrics and logs in `examples/recipes.md`.

use std::net::SocketAddr;
use std::time::Duration;
use std::{process, thread};

use anyhow::{Result, ensure};
use redlock::Locks;

pub fn install_exporter(address: SocketAddr) -> Result<()> {
    use metrics_exporter_prometheus::{Matcher, PrometheusBuilder};

    // Without buckets the exporter produces summaries, which cannot be aggregated across processes.
    let seconds = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0];
    let rounds = [1.0, 2.0, 3.0, 5.0, 10.0, 30.0, 100.0];
    PrometheusBuilder::new()
        .with_http_listener(address) // For example, ([0, 0, 0, 0], 9000).
        .set_buckets_for_metric(Matcher::Prefix("redlock_".into()), &seconds)?
        .set_buckets_for_metric(Matcher::Full("redlock_acquire_rounds".into()), &rounds)?
        .install()?;
    Ok(())
}

/// Logs far more than the pipe of stdout can hold.
pub fn lead_with_unread_log() -> Result<()> {
    // Keep the guard until `main` ends: dropping it flushes the log.
    let (writer, _guard) = tracing_appender::non_blocking(std::io::stdout());
    tracing_subscriber::fmt().with_writer(writer).init();

    thread::spawn(|| {
        thread::sleep(Duration::from_secs(120));
        eprintln!("a call is stuck in the log");
        process::exit(1);
    });

    let locks = Locks::builder().memory().node_timeout(Duration::from_secs(2)).build_blocking()?;
    for number in 0..2_000 {
        locks.election(format!("job-{number}")).campaign()?.resign()?;
    }

    // The guard would wait for the pipe.
    process::exit(0)
}

pub fn check_manual() -> Result<()> {
    let page = include_str!("../../../../examples/recipes.md");
    let source = unindented(include_str!("recipes.rs"));

    let blocks = page.split("```").filter_map(|part| part.strip_prefix("rust,ignore\n"));
    // `tests/settings.rs` runs the block with the loaders of settings.
    let blocks: Vec<&str> = blocks.filter(|block| !block.contains("Figment::")).collect();
    ensure!(blocks.len() == 2, "expected two recipes for telemetry, found {}", blocks.len());
    for block in blocks {
        ensure!(source.contains(&unindented(block)), "this recipe is not tested:\n{block}");
    }
    Ok(())
}

fn unindented(code: &str) -> String {
    code.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}
