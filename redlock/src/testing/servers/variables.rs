//! Keeps the user's locale, and the settings for the user's own servers, away from a test server.
//!
//! All other variables arrive, because a server may need one such as `LD_LIBRARY_PATH` or
//! `JAVA_HOME`.

use std::env;
use std::process::Command;

/// Redis 8 refuses to start with a locale that is not installed.
const NAMES: &[&str] = &["LANG", "LANGUAGE"];

/// Some machines need options for Java. Only a choice of collector or heap size conflicts with
/// ours.
const JAVA_OPTIONS: &[&str] = &["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// etcd refuses to start if a variable repeats one of its arguments.
const PREFIXES: &[&str] = &["LC_", "ETCD_", "MEMCACHED_", "PG"];

/// Older versions of etcd need this on Arm.
const NEEDED: &str = "ETCD_UNSUPPORTED_ARCH";

/// Keeps `command` from inheriting those variables. The ones that it sets itself stay.
pub(super) fn hide_users_settings(command: &mut Command) {
    for (name, value) in env::vars_os() {
        let is_chosen = command.get_envs().any(|(chosen, _)| chosen == name);
        if !is_chosen && is_users_setting(&name.to_string_lossy(), &value.to_string_lossy()) {
            command.env_remove(name);
        }
    }
}

fn is_users_setting(name: &str, value: &str) -> bool {
    if name == NEEDED {
        return false;
    }
    if JAVA_OPTIONS.contains(&name) {
        return value.split_whitespace().any(|option| option.ends_with("GC") || option.starts_with("-Xm"));
    }

    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
