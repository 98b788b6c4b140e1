//! Fences a leader that inserts and changes many rows in PostgreSQL. One row guards them all.

use std::time::Duration;

use redlock::FencingToken;
use tokio_postgres::{Client, Transaction};

use super::StoreError;

/// One row for each election.
pub const SCHEMA: &str = "
CREATE TABLE fence (
    election text PRIMARY KEY,
    epoch    bigint NOT NULL
);
";

/// Begins a transaction that no other leader's transaction can overlap.
pub async fn begin<'db>(
    db: &'db mut Client,
    election: &str,
    epoch: FencingToken,
    idle_timeout: Duration,
) -> Result<Transaction<'db>, StoreError> {
    let transaction = db.transaction().await?;
    // Without this timeout, a leader that is paused in a transaction blocks its successor.
    let sql = "SELECT set_config('idle_in_transaction_session_timeout', $1, true)";
    transaction.execute(sql, &[&idle_timeout.as_millis().to_string()]).await?;
    // The update locks the fence row until the transaction ends.
    let sql = "INSERT INTO fence (election, epoch) VALUES ($1, $2)
               ON CONFLICT (election) DO UPDATE SET epoch = $2 WHERE fence.epoch <= $2";
    match transaction.execute(sql, &[&election, &i64::from(epoch)]).await? {
        0 => Err(StoreError::StaleToken),
        _ => Ok(transaction),
    }
}
