//! A service with several instances, which a deploy can stop at any time without repeating, splitting
//! or skipping work.
//!
//! * `transfer.rs` moves money while it holds the locks of both accounts.
//! * `welcome.rs` is the work of the leader, which sends a mail to each new customer.
//! * `report.rs` is a job that one instance runs each day.
//!
//! ```sh
//! LISTEN=127.0.0.1:8080 cargo run -p redlock-examples --bin service
//! curl -X PUT --data 100 http://127.0.0.1:8080/accounts/1
//! curl -X POST 'http://127.0.0.1:8080/transfer?from=1&to=2&amount=5'
//! curl http://127.0.0.1:8080/accounts/2
//! curl http://127.0.0.1:8080/metrics
//! curl --fail http://127.0.0.1:8080/can-lock
//! ```
//!
//! `REDLOCK_NODES` names the nodes of the locks, as for all examples. `ACCOUNTS` names the Redis
//! with the accounts: `redis://HOST:PORT`. Mails are printed, unless `MAIL_SERVER` is set.

mod http;
mod locked;
mod mail;
mod report;
mod transfer;
mod welcome;

use std::env;

use anyhow::Context;
use metrics_exporter_prometheus::PrometheusBuilder;
use redlock::Locks;
use redlock_examples::Nodes;
use redlock_examples::fencing::redis::Accounts;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use http::Service;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // The recorder must come first, because locks register their metrics when they are built.
    let metrics = PrometheusBuilder::new().install_recorder()?;
    let nodes = Nodes::find(3)?;
    // An instance that starts during an outage waits for the nodes. `/can-lock` says when it has
    // them.
    let locks = Locks::builder().nodes(nodes.urls()).start_without_quorum().build().await?;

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

    // As tasks, these keep running during the shutdown, so that they can finish their steps.
    let mut jobs = JoinSet::new();
    jobs.spawn(welcome::campaign(locks.clone(), accounts.clone()));
    jobs.spawn(report::every_day(locks.clone(), accounts));

    // Current requests are completed first, because they could not acquire locks during the
    // shutdown. A job ends early only if it can never work.
    let server = axum::serve(listener, http::routes(service)).with_graceful_shutdown(asked_to_stop);
    let result = tokio::select! {
        served = server => served.context("the server has failed"),
        Some(ended) = jobs.join_next() => ended.unwrap_or_else(|panic| Err(panic.into())),
    };

    // This waits for the steps of the jobs, and for those of callers that have hung up.
    let left = locks.shutdown(2 * locked::STEP).await;
    println!("stopped; locks that others must wait for: {}", left.open_guards + left.unsettled);
    result
}
