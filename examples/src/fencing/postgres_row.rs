//! Fences one row in PostgreSQL. Each account has a lock of its own.

use redlock::FencingToken;
use tokio_postgres::Client;

use super::StoreError;

/// The token must not be NULL: a comparison with NULL would refuse every holder.
pub const SCHEMA: &str = "
CREATE TABLE account (
    id      bigint PRIMARY KEY,
    balance bigint NOT NULL DEFAULT 0,
    token   bigint NOT NULL DEFAULT 0
);
";

/// Reads a balance and stores the token, which locks out all earlier holders.
/// Creates a missing account.
pub async fn read(db: &Client, id: i64, token: FencingToken) -> Result<i64, StoreError> {
    let sql = "INSERT INTO account (id, token) VALUES ($1, $2)
               ON CONFLICT (id) DO UPDATE SET token = $2 WHERE account.token <= $2
               RETURNING balance";
    let row = db.query_opt(sql, &[&id, &i64::from(token)]).await?;
    Ok(row.ok_or(StoreError::StaleToken)?.try_get("balance")?)
}

/// Writes a balance after `read`, unless a later holder has read or written it since.
pub async fn write(db: &Client, id: i64, token: FencingToken, balance: i64) -> Result<(), StoreError> {
    let sql = "UPDATE account SET balance = $3, token = $2 WHERE id = $1 AND token <= $2";
    match db.execute(sql, &[&id, &i64::from(token), &balance]).await? {
        0 => Err(StoreError::StaleToken),
        _ => Ok(()),
    }
}
