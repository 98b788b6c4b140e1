//! Checks the user's permissions on a server, and lists the missing ones.

use fred::types::Value;

use super::check::{CheckResult, May};
use super::unread::Unread;
use crate::backend::redis::codec::keys;
use crate::backend::redis::config::{RedisConfig, acl};
use crate::id::LockName;

/// A command that is sent only if it is permitted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OptionalCommand {
    ConfigGet,
    Scan,
    AclGetUser,
}

impl OptionalCommand {
    /// In this order, the first two share a call of the handshake.
    pub(super) const ALL: [Self; 3] = [Self::ConfigGet, Self::Scan, Self::AclGetUser];

    /// The command with which the permission is tested.
    pub(crate) fn words(self) -> Vec<Value> {
        match self {
            Self::ConfigGet => vec!["CONFIG".into(), "GET".into(), "appendfsync".into()],
            Self::Scan => vec!["SCAN".into(), "0".into()],
            Self::AclGetUser => vec!["ACL".into(), "GETUSER".into(), "default".into()],
        }
    }

    /// The permission, in ACL rule syntax.
    fn permission(self) -> &'static str {
        match self {
            Self::ConfigGet => "+config|get",
            Self::Scan => "+scan",
            Self::AclGetUser => "+acl|getuser",
        }
    }

    /// Whether the user is [expected](acl::is_expected) to have the permission.
    pub(crate) fn is_expected(self, config: &RedisConfig) -> bool {
        acl::is_expected(self.permission(), config)
    }

    /// Picks this command's answer from the answers for [all](Self::ALL) of them.
    pub(super) fn answer_in(self, answers: Option<&[May]>) -> Option<May> {
        let position = Self::ALL.iter().position(|&command| command == self)?;
        answers?.get(position).copied()
    }
}

/// Separates the command from the pattern of keys in a missing permission.
const ON_KEYS: &str = " on keys ";

/// A command that the scripts run.
pub(super) struct Need {
    name: &'static str,
    /// The key pattern, in ACL rule syntax.
    keys: String,
    /// The whole command.
    pub(super) words: Vec<Value>,
}

/// The main key of a lock that nobody is likely to use.
pub(super) fn main_key(config: &RedisConfig) -> Value {
    plain_main_key(config).into_boxed_slice().into()
}

fn plain_main_key(config: &RedisConfig) -> Vec<u8> {
    // This cannot fail, because the name is valid.
    LockName::new("preflight").map(|name| keys::main(&config.server.prefix, &name)).unwrap_or_default()
}

/// All commands that the scripts run, with their keys.
pub(super) fn needed(config: &RedisConfig) -> Vec<Need> {
    let main = plain_main_key(config);
    let main_pattern = acl::main_keys(&config.server.prefix);

    // Test one sample key for each pattern of the ACL rule.
    let mut samples =
        vec![(main_pattern.clone(), main.clone()), (acl::auxiliary_keys(), keys::auxiliary(&main))];
    if config.restart_guard {
        samples.extend([keys::MARKER, keys::TOP].map(|key| (key.to_owned(), key.as_bytes().to_vec())));
    }

    // In this order, each short command has a long neighbour, with which it shares a call of the
    // handshake.
    let mut all = Vec::new();
    for (pattern, key) in &samples {
        all.extend(["SET", "GET"].map(|name| need(name, pattern, key)));
    }
    for name in ["DEL", "PEXPIRE", "PTTL"] {
        all.push(need(name, &main_pattern, &main));
    }
    all
}

/// Builds a command with all its arguments, because the check cannot handle incomplete commands.
fn need(name: &'static str, pattern: &str, key: &[u8]) -> Need {
    let mut words = vec![name.into(), Value::from(Box::<[u8]>::from(key))];
    if matches!(name, "SET" | "PEXPIRE") {
        words.push(Value::from(1));
    }
    Need { name, keys: pattern.to_owned(), words }
}

/// The `needed` permissions that the user lacks.
pub(super) fn missing(needed: &[Need], checked: &CheckResult) -> Result<Vec<String>, Unread> {
    let may = match checked {
        CheckResult::ScriptReply(_) => checked.may().ok_or_else(untestable)?,
        CheckResult::Lacks(command) => return Ok(vec![(*command).to_owned()]),
        CheckResult::Unread(why) => return Err(why.clone()),
    };
    let (allowed, denied): (Vec<_>, Vec<_>) = needed.iter().zip(may).partition(|(_, may)| **may == May::Yes);

    let mut missing = Vec::new();
    for (need, may) in denied {
        if *may == May::NoSuchCommand {
            continue;
        }

        // The server does not report whether the command or the key is forbidden, so infer that
        // from the combinations that are allowed.
        let is_command_allowed = allowed.iter().any(|(other, _)| other.name == need.name);
        let is_key_allowed = allowed.iter().any(|(other, _)| other.keys == need.keys);

        if is_key_allowed && !is_command_allowed {
            missing.push(need.name.to_owned());
        } else {
            missing.push(format!("{}{ON_KEYS}{}", need.name, need.keys));
        }
    }

    missing.dedup();
    Ok(missing)
}

/// The `needed` commands that the server does not have. No permission helps with those.
pub(super) fn unknown(needed: &[Need], checked: &CheckResult) -> Vec<&'static str> {
    let mut unknown = Vec::new();
    for (need, may) in needed.iter().zip(checked.may().unwrap_or_default()) {
        if *may == May::NoSuchCommand && !unknown.contains(&need.name) {
            unknown.push(need.name);
        }
    }
    unknown
}

/// Turns missing permissions into ACL rules: `SET` into `+set`, `SET on keys redlock:*` into
/// `~redlock:*`.
pub(super) fn acl_rules(missing: &[String]) -> String {
    let mut rules: Vec<String> = Vec::new();
    for permission in missing {
        let rule = match permission.split_once(ON_KEYS) {
            Some((_, keys)) => format!("~{keys}"),
            None => format!("+{}", permission.to_lowercase().replace(' ', "|")),
        };
        if !rules.contains(&rule) {
            rules.push(rule);
        }
    }

    rules.join(" ")
}

/// Checks whether a command is safe to send, because a denied one would leave an entry in the
/// server's `ACL LOG`. `checked` is the result for all optional commands.
pub(super) fn may_send(
    config: &RedisConfig,
    checked: &CheckResult,
    command: OptionalCommand,
) -> Result<(), Unread> {
    match command.answer_in(checked.may()) {
        Some(May::Yes | May::NoSuchCommand) => Ok(()),
        Some(May::No) => {
            let user = config.server.access.login.username.as_deref().unwrap_or("default");
            Err(Unread::denied(format!("user {user} lacks the permission ({})", command.permission())))
        }
        None if command.is_expected(config)
            || (command == OptionalCommand::ConfigGet && config.expects_config_get) =>
        {
            Ok(())
        }
        None => Err(untestable()),
    }
}

fn untestable() -> Unread {
    Unread::denied(
        "Redis 6 cannot test permissions, and would record a refusal in its ACL LOG; `redlock doctor --try` tries them",
    )
}

#[cfg(test)]
mod tests {
    use super::super::check::Checked;
    use super::*;

    fn config() -> RedisConfig {
        RedisConfig::new("h").restart_guard(true).username("locker")
    }

    /// Returns the missing permissions on a server that only allows the commands and key patterns
    /// that `allows` accepts.
    fn missing_where(allows: impl Fn(&str, &str) -> bool) -> Vec<String> {
        let needed = needed(&config());
        let may = needed.iter().map(|need| match allows(need.name, &need.keys) {
            true => May::Yes,
            false => May::No,
        });
        let may = Some(may.collect());
        missing(&needed, &CheckResult::ScriptReply(Checked { refusal: None, may })).unwrap()
    }

    #[test]
    fn missing_permission_names_the_command_or_keys() {
        assert_eq!(missing_where(|_, _| true), [""; 0]);
        assert_eq!(missing_where(|name, _| name != "SET"), ["SET"]);
        assert_eq!(missing_where(|name, _| name != "PTTL"), ["PTTL"]);
        assert_eq!(
            missing_where(|_, keys| keys != "#redlock:top"),
            ["SET on keys #redlock:top", "GET on keys #redlock:top"]
        );
        // The auxiliary keys are read-only.
        assert_eq!(
            missing_where(|name, keys| name == "GET" || keys != "#redlock:aux:*"),
            ["SET on keys #redlock:aux:*"]
        );
        assert!(missing_where(|_, _| false).contains(&"PEXPIRE on keys redlock:*".to_owned()));
    }

    #[test]
    fn possibly_denied_command_is_not_sent() {
        let checked = |may| CheckResult::ScriptReply(Checked { refusal: None, may });
        let is_sent =
            |config: &RedisConfig, may| may_send(config, &checked(may), OptionalCommand::ConfigGet).is_ok();
        assert!(
            is_sent(&config(), Some(vec![May::Yes])) && is_sent(&config(), Some(vec![May::NoSuchCommand]))
        );
        assert!(!is_sent(&config(), Some(vec![May::No])) && !is_sent(&config(), None));
        // The permission is unknown, but the documented ACL rule grants it.
        assert!(is_sent(&config().trust_aof(true), None));
        assert!(is_sent(&RedisConfig::new("h"), None));
    }
}
