//! Fences a row in PostgreSQL that readers use under a shared lock.

use redlock::FencingToken;
use tokio_postgres::Client;

use super::StoreError;

/// The row keeps the greatest token of all writes, and the greatest of all requests.
pub const SCHEMA: &str = "
CREATE TABLE product (
    id          bigint PRIMARY KEY,
    price       bigint NOT NULL DEFAULT 0,
    write_token bigint NOT NULL DEFAULT 0,
    any_token   bigint NOT NULL DEFAULT 0
);
";

/// Reads a price, unless a later writer has changed it. Locks out earlier writers. Creates a
/// missing product.
pub async fn read(db: &Client, id: i64, token: FencingToken) -> Result<i64, StoreError> {
    let sql = "INSERT INTO product (id, any_token) VALUES ($1, $2)
               ON CONFLICT (id) DO UPDATE SET any_token = greatest(product.any_token, $2)
               WHERE product.write_token <= $2
               RETURNING price";
    let row = db.query_opt(sql, &[&id, &i64::from(token)]).await?;
    Ok(row.ok_or(StoreError::StaleToken)?.try_get("price")?)
}

/// Writes a price after `read`, unless a later reader or writer has used it. Needs the exclusive
/// lock.
pub async fn write(db: &Client, id: i64, token: FencingToken, price: i64) -> Result<(), StoreError> {
    let sql = "UPDATE product SET price = $3, write_token = $2, any_token = $2
               WHERE id = $1 AND any_token <= $2";
    match db.execute(sql, &[&id, &i64::from(token), &price]).await? {
        0 => Err(StoreError::StaleToken),
        _ => Ok(()),
    }
}
