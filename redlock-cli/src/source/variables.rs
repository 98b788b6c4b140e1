//! Finds variables that spell a setting, but are not read. Reading one that is set by
//! accident could move a lock to another key.

use std::env;
use std::sync::{Once, OnceLock};

use crate::log;

/// A variable that has no effect. The texts omit its value, which may be a secret.
#[derive(Clone)]
pub(crate) struct Ignored {
    pub(crate) what: String,
    pub(crate) advice: &'static str,
}

/// The keys of the configuration that have no variable, and other usual names for settings, such as
/// those of the library's methods. The library itself compares those that decide where locks are stored.
const SETTINGS: &str = "ACQUIRE_INTERVAL ACQUIRE_MAX_RETRIES ACQUIRE_TIMEOUT ALLOW_EVICTION CERT_FILE CLUSTER \
    CONNECT_TIMEOUT DRIFT_FACTOR EXPIRATION FENCING FENCING_RETENTION HANDOFF KEY_FILE MAX_RETRIES \
    NODE_TIMEOUT QUORUM RENEW_AT_MOST RENEW_LIMIT RESTART_GUARD RETRIES SENTINEL_PASSWORD \
    SENTINEL_PASSWORD_FILE SENTINEL_USERNAME SESSION_TIMEOUT START_WITHOUT_QUORUM TOUCH_DELAY TTL USER \
    WAIT_AT_MOST WAIT_QUEUE";

fn advice(setting: &str) -> &'static str {
    match setting {
        "USER" => "rename it to REDLOCK_USERNAME",
        "RENEW_AT_MOST" => "unset it, and put renewLimit into a configuration file (--config)",
        "RETRIES" => "unset it, and put acquireMaxRetries into a configuration file (--config)",
        "WAIT_AT_MOST" => {
            "unset it, and pass -w to `run`, or put acquireTimeout into a configuration file (--config)"
        }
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

    let mut ignored: Vec<_> = settings.into_iter().filter_map(if_set).collect();
    if let Some(unused) = UNUSED.get() {
        ignored.extend_from_slice(unused);
    }
    ignored
}

fn if_set(setting: &str) -> Option<Ignored> {
    let name = format!("REDLOCK_{setting}");
    env::var_os(&name)?;
    Some(Ignored { what: format!("{name} is set, but has no effect"), advice: advice(setting) })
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
        ignored().iter().for_each(|Ignored { what, advice }| log::warn(format_args!("{what}; {advice}")))
    });
}

/// Records that they are reported in another way.
pub(crate) fn skip_warning() {
    WARNED.call_once(|| ());
}
