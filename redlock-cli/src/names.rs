//! Warns of lock names that were probably damaged by a template or an environment file.
//!
//! They are neither rejected nor corrected, because running clients may hold locks with them.

use redlock::LockName;

use crate::log;

pub(crate) fn warn_if_damaged(name: &LockName) {
    let Some(damage) = name.likely_mistake() else { return };

    let name = String::from_utf8_lossy(name.as_bytes());
    log::warn(format_args!(
        "warning: the name {name:?} {damage}; it is used as it is, so clients with the intended name use \
         another lock"
    ));
}
