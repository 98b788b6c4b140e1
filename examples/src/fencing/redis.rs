//! Fences values in Redis. Each key is a hash with the fields `value` and `token`, and has a lock
//! of its own.
//!
//! The scripts store a token as the text that they received: Lua's `tostring` and `cjson` would
//! round it.

use fred::clients::Client;
use fred::interfaces::{ClientLike, LuaInterface};
use fred::types::config::Config;
use redlock::FencingToken;

use super::StoreError;

const READ: &str = include_str!("read.lua");
const WRITE: &str = include_str!("write.lua");

/// Balances in one Redis. A missing key has the balance 0.
#[derive(Debug, Clone)]
pub struct Accounts(Client);

impl Accounts {
    /// Connects to `redis://HOST:PORT`.
    pub async fn connect(url: &str) -> Result<Self, StoreError> {
        let client = Client::new(Config::from_url(url)?, None, None, None);
        client.init().await?;
        Ok(Self(client))
    }

    /// Reads a value and stores the token, which locks out all earlier holders.
    pub async fn read(&self, key: &str, token: FencingToken) -> Result<i64, StoreError> {
        let value: Option<i64> = self.0.eval(READ, key, vec![i64::from(token)]).await?;
        value.ok_or(StoreError::StaleToken)
    }

    /// Writes all values, or none if a later holder has read or written one of the keys.
    pub async fn write(&self, writes: &[(&str, FencingToken, i64)]) -> Result<(), StoreError> {
        let keys: Vec<&str> = writes.iter().map(|&(key, ..)| key).collect();
        let arguments: Vec<i64> =
            writes.iter().flat_map(|&(_, token, value)| [token.into(), value]).collect();
        let is_written: bool = self.0.eval(WRITE, keys, arguments).await?;
        if is_written { Ok(()) } else { Err(StoreError::StaleToken) }
    }

    /// Whether the key has ever been written.
    pub async fn exists(&self, key: &str) -> Result<bool, StoreError> {
        Ok(self.0.eval("return redis.call('HEXISTS', KEYS[1], 'value')", key, ()).await?)
    }

    /// Reads a value without a lock, for display. Never base a write on it.
    pub async fn peek(&self, key: &str) -> Result<i64, StoreError> {
        Ok(self.0.eval("return redis.call('HGET', KEYS[1], 'value') or '0'", key, ()).await?)
    }
}
