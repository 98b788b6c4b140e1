//! A service that uses the fencing recipe for PostgreSQL, with a test of its data for
//! `redlock-chaos --check`.
//!
//! ```sh
//! export DATABASE_URL=postgres://localhost/scratch
//! deposits init
//! redlock-chaos --check 'deposits check' -- deposits fenced
//! ```
//!
//! `deposits unfenced` relies on the lock alone, and loses deposits when a holder is paused.
//!
//! Each run needs a new database, because `deposits check` also counts the receipts of earlier
//! runs.

use std::env;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use redlock::FencingToken;
use redlock::config::Config;
use redlock_examples::fencing::{self, StoreError, postgres_row};
use tokio::time::sleep;
use tokio_postgres::Client;

/// Each deposit leaves a receipt with the new balance, or with NULL if it was refused.
const SETUP: &str = "CREATE TABLE receipt (balance bigint); INSERT INTO account (id) VALUES (7)";
const WORK: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let url = env::var("DATABASE_URL").context("set DATABASE_URL to an empty PostgreSQL database")?;
    let db = fencing::connect_postgres(&url).await?;

    match env::args().nth(1).as_deref() {
        Some("init") => Ok(db.batch_execute(&format!("{}; {SETUP}", postgres_row::SCHEMA)).await?),
        Some("fenced") => serve(&db, async |token| fenced(&db, token).await).await,
        Some("unfenced") => serve(&db, async |_| unfenced(&db).await).await,
        Some("check") => check(&db).await,
        _ => bail!("usage: deposits init|fenced|unfenced|check"),
    }
}

async fn serve(
    db: &Client,
    deposit: impl AsyncFn(FencingToken) -> Result<i64, StoreError>,
) -> anyhow::Result<()> {
    let config = Config::from_env()?.context("set REDLOCK_NODES")?;
    let locks = config.into_builder()?.start_without_quorum().build().await?;

    loop {
        let guard = locks.lock("account:7").acquire().await?;
        let balance = match deposit(fencing::token(&guard)?).await {
            Err(StoreError::StaleToken) => None,
            result => Some(result?),
        };

        guard.finish().await;
        db.execute("INSERT INTO receipt VALUES ($1)", &[&balance]).await?;
    }
}

async fn fenced(db: &Client, token: FencingToken) -> Result<i64, StoreError> {
    let balance = postgres_row::read(db, 7, token).await? + 1;
    sleep(WORK).await;
    postgres_row::write(db, 7, token, balance).await?;
    Ok(balance)
}

async fn unfenced(db: &Client) -> Result<i64, StoreError> {
    let balance: i64 = db.query_one("SELECT balance + 1 FROM account WHERE id = 7", &[]).await?.try_get(0)?;
    sleep(WORK).await;
    db.execute("UPDATE account SET balance = $1 WHERE id = 7", &[&balance]).await?;
    Ok(balance)
}

/// Two receipts with the same balance mean that one deposit has overwritten another.
async fn check(db: &Client) -> anyhow::Result<()> {
    let row =
        db.query_one("SELECT count(*), count(balance), count(DISTINCT balance) FROM receipt", &[]).await?;
    let all: i64 = row.try_get(0)?;
    let accepted: i64 = row.try_get(1)?;
    let distinct: i64 = row.try_get(2)?;

    println!("{accepted} accepted, {} refused, {} lost", all - accepted, accepted - distinct);
    ensure!(accepted > 0, "no deposit was made");
    ensure!(accepted == distinct, "deposits were lost");
    Ok(())
}
