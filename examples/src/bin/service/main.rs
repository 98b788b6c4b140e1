//! A service with several instances. It transfers money between accounts, writes one report a day,
//! has metrics, and leaves no lock behind when it is stopped.
//!
//! ```sh
//! LISTEN=127.0.0.1:8080 cargo run -p redlock-examples --bin service
//! curl -X POST 'http://127.0.0.1:8080/transfer?from=1&to=2&amount=5'
//! curl http://127.0.0.1:8080/accounts/2
//! curl http://127.0.0.1:8080/metrics
//! curl --fail http://127.0.0.1:8080/can-lock
//! ```
//!
//! `REDLOCK_NODES` names the nodes of the locks, as for all examples. `ACCOUNTS` names the Redis
//! with the accounts: `redis://HOST:PORT`.

mod http;
mod locked;
mod report;
mod transfer;

use std::env;
use std::time::Duration;

use anyhow::Context;
use metrics_exporter_prometheus::PrometheusBuilder;
use redlock::Locks;
use redlock_examples::Nodes;
use redlock_examples::fencing::redis::Accounts;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use http::Service;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // The recorder must come first, because locks register their metrics when they are built.
    let metrics = PrometheusBuilder::new().install_recorder()?;
    let nodes = Nodes::find(3)?;
    // An instance that starts during an outage waits for the nodes. `/can-lock` says when it has
    // them.
    let locks =
        Locks::builder().nodes(nodes.urls()).ttl(3 * locked::STEP).start_without_quorum().build().await?;

    let url = env::var("ACCOUNTS").ok().or_else(|| nodes.urls().first().cloned());
    let accounts = Accounts::connect(&url.context("there is no node")?).await?;

    let listener = TcpListener::bind(env::var("LISTEN").as_deref().unwrap_or("127.0.0.1:0")).await?;
    println!("listens on http://{}", listener.local_addr()?);
    let service = Service { locks: locks.clone(), accounts: accounts.clone(), metrics };

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let asked_to_stop = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };

    // Current requests are completed before the service stops.
    let server = axum::serve(listener, http::routes(service)).with_graceful_shutdown(asked_to_stop);
    tokio::select! {
        served = server => served?,
        never = report::every_day(&locks, &accounts) => never,
    }

    // This waits for the steps of callers that have hung up, and sends the releases that are still
    // due.
    let left = locks.shutdown(locked::STEP + Duration::from_secs(5)).await;
    println!("stopped; locks that others must wait for: {}", left.open_guards + left.unsettled);
    Ok(())
}
