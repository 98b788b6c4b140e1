//! Protects data in PostgreSQL from former holders: one row under a lock, and many rows under a
//! leader.
//!
//! The statements are in `src/fencing`. The example starts a private PostgreSQL, which must be
//! installed.
//!
//! ```sh
//! cargo run -p redlock-examples --bin fenced_postgres
//! ```

use std::time::Duration;

use redlock::testing::servers::PostgresServer;
use redlock::{FencingToken, Locks};
use redlock_examples::Nodes;
use redlock_examples::fencing::{self, StoreError, postgres_leader, postgres_row};
use tokio_postgres::Client;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = Nodes::find(3)?;
    let locks = Locks::builder().nodes(nodes.urls()).build().await?;
    let server = PostgresServer::start()?;
    let mut db = fencing::connect_postgres(&server.connection_string()).await?;
    for schema in [postgres_row::SCHEMA, postgres_leader::SCHEMA, "CREATE TABLE job (number integer)"] {
        db.batch_execute(schema).await?;
    }

    let former_token = deposit(&locks, &db, 100).await?;
    deposit(&locks, &db, 10).await?;
    expect_refusal("former holder", postgres_row::write(&db, 7, former_token, 0).await)?;

    let former_epoch = lead_once(&locks, &mut db).await?;
    lead_once(&locks, &mut db).await?;
    expect_refusal("former leader", schedule(&mut db, former_epoch).await)?;

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}

async fn deposit(locks: &Locks, db: &Client, amount: i64) -> anyhow::Result<FencingToken> {
    let guard = locks.lock("account:7").wait_at_most(Duration::from_secs(30)).acquire().await?;
    let token = fencing::token(&guard)?;

    let balance = postgres_row::read(db, 7, token).await? + amount;
    postgres_row::write(db, 7, token, balance).await?;

    guard.finish().await;
    println!("holder {token}: the balance is {balance}");
    Ok(token)
}

async fn lead_once(locks: &Locks, db: &mut Client) -> anyhow::Result<FencingToken> {
    let election = locks.election("scheduler");
    let leadership = election.campaign().await?;
    schedule(db, leadership.epoch()).await?;
    Ok(leadership.epoch())
}

/// Appends three jobs to the queue.
async fn schedule(db: &mut Client, epoch: FencingToken) -> Result<(), StoreError> {
    let transaction = postgres_leader::begin(db, "scheduler", epoch, Duration::from_secs(10)).await?;
    let last: i32 = transaction.query_one("SELECT coalesce(max(number), 0) FROM job", &[]).await?.get(0);
    transaction.execute("INSERT INTO job SELECT generate_series($1 + 1, $1 + 3)", &[&last]).await?;
    transaction.commit().await?;
    println!("leader {epoch}: scheduled jobs {} to {}", last + 1, last + 3);
    Ok(())
}

fn expect_refusal(writer: &str, result: Result<(), StoreError>) -> anyhow::Result<()> {
    match result {
        Err(error @ StoreError::StaleToken) => println!("{writer}: {error}"),
        Err(error) => return Err(error.into()),
        Ok(()) => anyhow::bail!("the late write of the {writer} was accepted"),
    }
    Ok(())
}
