//! Recipes that protect data from a former lock holder. `docs/fencing.md` explains them.
//!
//! All follow one rule: every read and every write stores the holder's token, and is refused if a
//! greater token is stored already. Only readers of a shared lock do not refuse each other.

pub mod postgres_leader;
pub mod postgres_readers;
pub mod postgres_row;
pub mod redis;

use redlock::{FencingToken, Held};
use tokio_postgres::{Client, NoTls};

/// A fenced read or write failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The caller has lost its lock. Nothing was changed.
    #[error("refused: a later holder of the lock has used the data")]
    StaleToken,
    /// The lock has no fencing token.
    #[error("the lock has no fencing token; set fencing = true")]
    NoToken,
    /// A write may or may not have been applied.
    #[error("the request to PostgreSQL failed")]
    Postgres(#[from] tokio_postgres::Error),
    /// A write may or may not have been applied.
    #[error("the request to Redis failed")]
    Redis(#[from] fred::error::Error),
}

/// The fencing token of a held lock.
pub fn token(held: &Held) -> Result<FencingToken, StoreError> {
    held.fencing_token().ok_or(StoreError::NoToken)
}

/// Opens one connection to PostgreSQL.
pub async fn connect_postgres(connection_string: &str) -> Result<Client, StoreError> {
    let (client, connection) = tokio_postgres::connect(connection_string, NoTls).await?;
    // The client's next request reports a failure of the connection.
    tokio::spawn(connection);
    Ok(client)
}
