//! The ACL permissions that a node's user needs. The complete rule is only built here.

use super::RedisConfig;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::keys;
use crate::node::Cause;

/// The commands that every node needs.
const COMMANDS: [&str; 12] = [
    "+info",
    "+script|load",
    "+evalsha",
    "+time",
    "+get",
    "+set",
    "+del",
    "+pttl",
    "+pexpire",
    "+client|tracking",
    // fred sends CLIENT ID on each wake-up connection. It works without this permission, but each
    // attempt leaves an entry in the server's `ACL LOG`.
    "+client|id",
    // Wake-ups send HELLO. Redis 6.0 and early 6.2 releases require this permission, and later
    // versions accept and ignore it.
    "+hello",
];
/// Optional: lets a batch read many keys at once. `+msetex` is left to the operator, because a server
/// refuses a rule that names a command which it lacks. Its category would be valid everywhere, but
/// Redis 8.4.0 does not check all keys of `MSETEX` against the rule's patterns.
const BATCHES: &str = "+mget +exists";
/// Needed to check that the server syncs every write to its append only file.
const TRUST_AOF: &str = "+config|get";
/// Needed to select a database other than 0.
const DATABASE: &str = "+select";
/// Needed behind sentinels, where a renewal waits for the replicas.
const SENTINEL: &str = "+wait";

/// Builds the ACL rule, as space-separated arguments for `ACL SETUSER`.
pub(crate) fn rule(config: &RedisConfig) -> String {
    let lock_keys = main_keys(&config.server.prefix);
    let mut words = vec![format!("~{lock_keys}")];

    // A user who may access all keys needs no further patterns.
    if lock_keys != "*" {
        words.push(format!("~{}", auxiliary_keys()));
        if config.restart_guard {
            words.extend([keys::MARKER, keys::TOP].map(|key| format!("~{key}")));
        }
    }

    words.extend(COMMANDS.map(str::to_owned));
    words.push(BATCHES.to_owned());
    if config.restart_guard && config.trust_aof {
        words.push(TRUST_AOF.to_owned());
    }
    if config.database() != 0 {
        words.push(DATABASE.to_owned());
    }
    if config.topology.has_sentinels() {
        words.push(SENTINEL.to_owned());
    }

    words.join(" ")
}

/// Guesses whether the user has this permission. Simply trying the command could leave an entry in
/// the server's `ACL LOG`, which security monitoring may alert on. The default user usually has all
/// permissions, and other users are assumed to have those in [`rule`].
pub(crate) fn is_expected(permission: &str, config: &RedisConfig) -> bool {
    let is_default = config.server.access.login.username.as_deref().is_none_or(|user| user == "default");
    is_default || rule(config).split(' ').any(|word| word == permission)
}

/// Appends the full ACL rule to a permission error, because not every server says which permission
/// is missing.
pub(crate) fn with_rule(mut failure: Fault, config: &RedisConfig) -> Fault {
    if failure.cause != Cause::NoPermission {
        return failure;
    }
    failure.remark(&format!("; the ACL user needs {}", rule(config)));
    failure
}

/// The pattern of all locks' main keys.
pub(crate) fn main_keys(prefix: &str) -> String {
    if prefix.is_empty() {
        return "*".to_owned();
    }
    let key = keys::escaped(format!("{prefix}:").into_bytes());
    // The conversion is lossless, because both the prefix and any escape sequence in front of it
    // are UTF-8.
    format!("{}*", literal(&String::from_utf8_lossy(&key)))
}

/// The pattern of all auxiliary keys.
pub(crate) fn auxiliary_keys() -> String {
    format!("{}*", keys::AUXILIARY_LEAD)
}

/// Escapes `text` for use in a key pattern. Whitespace and control characters cannot appear in an
/// ACL rule, so they are replaced with the wildcard `?`.
fn literal(text: &str) -> String {
    let mut pattern = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '*' | '?' | '[' | ']' | '\\' => pattern.extend(['\\', character]),
            _ if character.is_ascii_whitespace() || character.is_ascii_control() => pattern.push('?'),
            _ => pattern.push(character),
        }
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_adds_its_own_permissions() {
        let plain = RedisConfig::new("h");
        let commands = format!("{} {BATCHES}", COMMANDS.join(" "));
        assert_eq!(rule(&plain), format!("~redlock:* ~#redlock:aux:* {commands}"));
        let guarded = plain.clone().restart_guard(true);
        let all = format!("~redlock:* ~#redlock:aux:* ~#redlock:marker ~#redlock:top {commands}");
        assert_eq!(rule(&guarded), all);
        assert_eq!(rule(&guarded.trust_aof(true)), format!("{all} +config|get"));
        // Without the restart guard, `trust_aof` needs no extra permission.
        assert_eq!(rule(&plain.clone().trust_aof(true)), rule(&plain));
        assert_eq!(rule(&plain.clone().db(1)), format!("{} +select", rule(&plain)));
        assert_eq!(rule(&plain.prefix("").restart_guard(true)), format!("~* {commands}"));
    }

    #[test]
    fn a_prefix_is_taken_literally() {
        for (prefix, pattern) in [
            ("a*b?c[d]e\\f", "a\\*b\\?c\\[d\\]e\\\\f:*"),
            ("two words\n", "two?words?:*"),
            ("due:lock", "due:lock:*"),
            ("#redlock", "#redlock:esc:#redlock:*"),
            ("#redlock:x", "#redlock:esc:#redlock:x:*"),
        ] {
            assert_eq!(main_keys(prefix), pattern);
        }
    }
}
