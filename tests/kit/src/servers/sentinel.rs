//! Configures the sentinels of a group.

use redlock::testing::servers::{RedisSentinels, RedisServer, ServerError};

pub fn sentinels(group: &RedisSentinels) -> impl Iterator<Item = &RedisServer> {
    (0..group.sentinel_addresses().len()).map(|index| group.sentinel(index))
}

/// Changes a setting for the master on every sentinel, such as `down-after-milliseconds`.
pub fn configure_sentinels(group: &RedisSentinels, name: &str, value: &str) -> Result<(), ServerError> {
    for sentinel in sentinels(group) {
        sentinel.command(&["SENTINEL", "SET", RedisSentinels::MASTER_NAME, name, value])?;
    }
    Ok(())
}
