//! The ACL user for clients of a test server, with the minimal permissions that the library needs.

use rand::TryRng;
use rand::rngs::SysRng;
use std::io;

pub(super) const NAME: &str = "locker";

/// The default permissions of this user. Periodic jobs on several servers need `+scan`.
#[cfg(feature = "redis")]
pub(super) fn documented_permissions(trust_aof: bool) -> Option<String> {
    let config = crate::backend::redis::RedisConfig::new("localhost");
    Some(config.restart_guard(true).trust_aof(trust_aof).acl_rule() + " +scan")
}

/// Without the Redis backend there is no such user.
#[cfg(not(feature = "redis"))]
pub(super) fn documented_permissions(_trust_aof: bool) -> Option<String> {
    None
}

/// 160 random bits, in characters that need no escaping in a URL.
pub(super) fn new_password() -> io::Result<String> {
    let mut bytes = [0; 20];
    SysRng.try_fill_bytes(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}

/// The line for the server's configuration file.
pub(super) fn directive(permissions: &str, password: &str) -> String {
    let mut line = format!("user {NAME} reset on >{password}");
    for word in permissions.split_ascii_whitespace() {
        let escaped = word.replace('\\', "\\\\").replace('"', "\\\"");
        line.push_str(&format!(" \"{escaped}\""));
    }

    line.push('\n');
    line
}
