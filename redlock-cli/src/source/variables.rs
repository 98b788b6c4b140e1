//! Finds variables that spell a setting, but are not read. Reading them would move upgraded clients
//! to other keys.

use std::env;
use std::sync::{Once, OnceLock};

use crate::log;

/// A sentence about a variable that has no effect, and the advice. Both omit the value, which may
/// be a secret.
pub(crate) type Ignored = (String, &'static str);

/// The keys of the configuration that have no variable, and other usual names for settings.
const SETTINGS: &str = "ACQUIRE_INTERVAL ACQUIRE_MAX_RETRIES ACQUIRE_TIMEOUT ADDRS ALLOW_EVICTION CERT_FILE \
    CLUSTER CONNECT_TIMEOUT DB DIRECTORY DRIFT_FACTOR EXPIRATION FENCING FENCING_RETENTION HANDOFF KEY_FILE \
    MASTER_NAME MAX_RETRIES MAX_TTL NODE_TIMEOUT PREFIX QUORUM RENEW_LIMIT RESTART_GUARD \
    SENTINEL_PASSWORD SENTINEL_PASSWORD_FILE SENTINEL_USERNAME SESSION_TIMEOUT START_WITHOUT_QUORUM \
    TAKEOVER_DELAY TLS TOUCH_DELAY TTL USER WAIT_QUEUE";

fn advice(name: &str) -> &'static str {
    match name {
        "REDLOCK_USER" => "rename it to REDLOCK_USERNAME",
        "REDLOCK_MAX_TTL" => "rename it to REDLOCK_MAX_EXPIRATION",
        _ => "unset it, and put the setting into a configuration file (--config)",
    }
}

/// The variables that are set, but have no effect.
pub(crate) fn ignored() -> Vec<Ignored> {
    let mut settings: Vec<&str> = SETTINGS.split(' ').collect();
    if env::var_os("REDLOCK_NODES").is_none() {
        // This number is read only together with that list.
        settings.push("NODE_SET");
    }

    let mut ignored = Vec::new();
    for setting in settings {
        let name = format!("REDLOCK_{setting}");
        if env::var_os(&name).is_some() {
            ignored.push((format!("{name} is set, but has no effect"), advice(&name)));
        }
    }

    if let Some(unused) = UNUSED.get() {
        ignored.extend_from_slice(unused);
    }
    ignored
}

static UNUSED: OnceLock<Vec<Ignored>> = OnceLock::new();

/// Adds the sentences for variables that are read, but do not apply to the given nodes.
pub(super) fn record_unused(unused: Vec<Ignored>) {
    UNUSED.get_or_init(|| unused);
}

static WARNED: Once = Once::new();

/// Warns of them, unless they were reported already.
pub(super) fn warn() {
    WARNED.call_once(|| {
        ignored().iter().for_each(|(what, advice)| log::warn(format_args!("{what}; {advice}")))
    });
}

/// Records that they are reported in another way.
pub(crate) fn skip_warning() {
    WARNED.call_once(|| ());
}
