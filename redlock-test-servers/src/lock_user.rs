//! The ACL user for clients of a test server, with the permissions that the library documents.

use rand::TryRng;
use rand::rngs::SysRng;
use std::io;

pub(super) const NAME: &str = "locker";

/// What `RedisConfig::acl_rule` returns for the default prefix with the restart guard. A test of
/// the library compares the two.
const RULE: &str = "~redlock:* ~#redlock:aux:* ~#redlock:marker ~#redlock:top +info +script|load +evalsha \
    +time +get +set +del +pttl +pexpire +client|tracking +client|id +hello +mget +exists";

/// The default permissions of this user. Periodic jobs on several servers need `+scan`.
pub(super) fn documented_permissions(trust_aof: bool) -> String {
    let for_aof = if trust_aof { " +config|get" } else { "" };
    format!("{RULE}{for_aof} +scan")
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
