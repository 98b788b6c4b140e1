//! Detects a command that waits for the lock under which it runs.

use std::env;
use std::os::unix::ffi::OsStrExt as _;

use redlock::{LockName, Locks};

use crate::environment::LOCK_NAME;
use crate::log;
use crate::supervise;

/// Warns if this process runs under the very lock that it waits for: the wait would never end.
pub(crate) async fn warn_of_self_deadlock(locks: &Locks, name: &LockName, is_reader: bool, advice: &str) {
    if env::var_os(LOCK_NAME).is_none_or(|outer| outer.as_bytes() != name.as_bytes()) {
        return;
    }
    let Ok(view) = locks.look(name).await else { return };
    // A reader yields to a waiting writer, which waits for the outer reader.
    let can_join = is_reader && view.waiters().unwrap_or(0) == 0;
    let blockers =
        view.holder().into_iter().chain(view.readers()).filter(|holding| !can_join || holding.readers == 0);
    if let Some(pid) =
        blockers.filter_map(|holding| holding.holder?.pid).find(|&pid| supervise::is_ancestor(pid))
    {
        log::info(format_args!(
            "waits for itself: it runs under {name} already, which `redlock run` (pid {pid}) holds until this ends; \
             {advice}"
        ));
    }
}
