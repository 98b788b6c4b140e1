//! Checks whether a server meets the requirements of `trustAof`, without any I/O.

use super::Readings;
use crate::backend::redis::codec::server_info::{field, is_at_least, version};
use crate::backend::redis::session::aof::{
    REPAIR_LIMIT, dropped_commands, has_unrestricted_replay, ignores_failed_sync,
};
use crate::node::{AofDefect, AofSetup, Code, Finding, SettingsAccess};
use crate::protocol::safety::aof::AofVerdict;

/// Lists everything that keeps `trustAof` from trusting this server.
pub(super) fn setup(readings: &Readings, user: &str) -> AofSetup {
    let drops_locks = match readings.may_replay {
        Some(may_replay) => !may_replay,
        // Fall back to the error count of the last replay. That is weaker evidence, because the
        // count remains after the permissions are fixed.
        None => dropped_commands(&readings.info).is_some_and(|count| count > 0),
    };
    let is_valkey = field(&readings.info, "valkey_version").is_some();
    let replay_needs_permissions =
        version(&readings.info).is_some_and(|version| replays_as_default_user(version, is_valkey));

    let access = match readings.settings.get("appendfsync") {
        Ok(_) => SettingsAccess::Readable,
        Err(why) if why.is_about_permissions => SettingsAccess::Denied { user: user.to_owned() },
        Err(_) => SettingsAccess::Hidden,
    };

    AofSetup {
        missing_settings: missing_settings(readings),
        defects: defects(readings),
        drops_locks,
        is_replay_unchecked: replay_needs_permissions && readings.may_replay.is_none(),
        access,
    }
}

/// The lines that must be added to the server's configuration file.
fn missing_settings(readings: &Readings) -> Vec<&'static str> {
    let settings = &readings.settings;
    let fsync = settings.get("appendfsync");

    let mut lines = Vec::new();
    if field(&readings.info, "aof_enabled") != Some("1") {
        lines.push("appendonly yes");
    }
    if fsync != Ok("always") {
        lines.push("appendfsync always");
    } else if settings.is("no-appendfsync-on-rewrite", "yes") {
        lines.push("no-appendfsync-on-rewrite no");
    }
    if readings.may_reply_early && fsync.is_err() {
        lines.push("io-threads 1");
    }

    // `trustAof` works without this line, but is safer with it. So only list it along with required
    // lines. Otherwise the server gets a separate note.
    if !lines.is_empty() && (settings.is("aof-load-truncated", "yes") || fsync.is_err()) {
        lines.push("aof-load-truncated no");
    }
    lines
}

/// Lists the reasons why the server can lose an acknowledged write even though it syncs every
/// write.
pub(super) fn defects(readings: &Readings) -> Vec<AofDefect> {
    let mut defects = Vec::new();
    if version(&readings.info).is_some_and(ignores_failed_sync) {
        defects.push(AofDefect {
            cause: "Redis 6.0 confirms a write even if its fsync has failed",
            remedy: "upgrade the server to Redis 6.2 or later",
        });
    }

    // If no setting could be read, `missing_settings` asks the operator to check this one.
    if readings.may_reply_early && readings.settings.get("appendfsync").is_ok() {
        defects.push(AofDefect {
            cause: "with io-threads above 1, this version can reply before a write is on disk",
            remedy: "set `io-threads 1` in its configuration file, and restart it",
        });
    }

    if readings.settings.get(REPAIR_LIMIT).is_ok_and(|bytes| bytes != "0") {
        defects.push(AofDefect {
            cause: "it truncates a damaged append only file (aof-load-corrupt-tail-max-size)",
            remedy: "set `aof-load-corrupt-tail-max-size 0` in its configuration file",
        });
    }
    defects
}

/// The finding that explains why a restarted server is quarantined despite `trustAof`.
pub(super) fn distrust(verdict: AofVerdict) -> Option<Finding> {
    let cause = match verdict {
        AofVerdict::Trusted => return None,
        AofVerdict::NotDurable => {
            "before the restart, no client with trustAof had confirmed that it syncs every write"
        }
        AofVerdict::Copy => "it has the data of another server",
        AofVerdict::Evicts => "it can evict locks, or has evicted keys",
        AofVerdict::IncompleteReplay => "it has not replayed its whole append only file",
        AofVerdict::Unsigned => {
            "its append only file has no signature, which can happen after a rewrite, or if it ran with io-threads above 1"
        }
        AofVerdict::Outdated => "no client has signed its append only file within the last maxExpiration",
    };
    let what = format!("has restarted, and is quarantined despite trustAof: {cause}");
    Some(Code::AofDistrusted.note(what))
}

/// Whether this version applies the default user's permissions when it replays its AOF. That is
/// true of Redis 7.0 to 8.4, and of Valkey before 9.2.
pub(super) fn replays_as_default_user(version: &str, is_valkey: bool) -> bool {
    is_at_least(version, (7, 0)) && !has_unrestricted_replay(version, is_valkey)
}

/// Whether a user with these ACL rules may run the commands in the AOF. `None` if the rules allow
/// only some commands or keys.
pub(super) fn may_replay(commands: &str, keys: &str) -> Option<bool> {
    match (commands, keys) {
        ("+@all", "~*") => Some(true),
        ("-@all", _) | (_, "") => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replay_needs_permissions_only_in_some_versions() {
        let on_redis = |version| replays_as_default_user(version, false);
        assert_eq!(["7.0.0", "7.2.4", "8.0.3", "8.4.2"].map(on_redis), [true; 4]);
        assert_eq!(["6.2.20", "8.6.0", "8.10.0", "10.0.0"].map(on_redis), [false; 4]);

        let on_valkey = |version| replays_as_default_user(version, true);
        assert_eq!(["7.2.5", "9.1.5", "9.2.0"].map(on_valkey), [true, true, false]);
    }
}
