//! Compares a server with one that `trustAof` can trust, without any I/O.

use super::Readings;
use crate::backend::redis::identity::field;
use crate::backend::redis::log::dropped_commands;
use crate::node::{AofSetup, SettingsAccess};

pub(super) fn setup(readings: &Readings, user: &str) -> AofSetup {
    let [fsync, ..] = &readings.settings;
    let needs = [
        ("appendonly yes", field(&readings.info, "aof_enabled") != Some("1")),
        ("appendfsync always", !fsync.as_ref().is_ok_and(|fsync| fsync.starts_with("always"))),
        (
            "no-appendfsync-on-rewrite no",
            fsync.as_ref().is_ok_and(|fsync| fsync.ends_with("no-appendfsync-on-rewrite yes")),
        ),
    ];
    let mut missing_settings: Vec<_> =
        needs.into_iter().filter_map(|(line, is_missing)| is_missing.then_some(line)).collect();
    // Trust works without this line, but is safer with it. A server that needs no other line gets a note instead.
    if !missing_settings.is_empty() && (readings.loads_truncated_log || fsync.is_err()) {
        missing_settings.push("aof-load-truncated no");
    }
    // The count of the last replay stays after the permissions were corrected.
    let has_dropped = dropped_commands(&readings.info).is_some_and(|count| count > 0);
    AofSetup {
        missing_settings,
        drops_locks: readings.may_replay.map_or(has_dropped, |may| !may),
        access: match fsync {
            Ok(_) => SettingsAccess::Readable,
            Err(why) if why.is_about_permissions() => SettingsAccess::Denied { user: user.to_owned() },
            Err(_) => SettingsAccess::Hidden,
        },
    }
}

/// Whether a user with these rules may run what the log contains. `None` if the rules allow only some commands or keys.
pub(super) fn may_replay(commands: &str, keys: &str) -> Option<bool> {
    match (commands, keys) {
        ("+@all", "~*") => Some(true),
        ("-@all", _) | (_, "") => Some(false),
        _ => None,
    }
}
