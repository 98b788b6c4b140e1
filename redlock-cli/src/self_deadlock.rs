//! Detects a command that waits for the lock under which it runs.

use std::env;
use std::os::unix::ffi::OsStrExt as _;

use redlock::{LockName, LockView, Locks};

use crate::environment::LOCK_NAME;
use crate::log;
use crate::supervise;

/// Warns if this process runs under the very lock that it waits for: the wait would never end.
pub(crate) async fn warn_of_self_deadlock(locks: &Locks, name: &LockName, is_reader: bool, advice: &str) {
    let Some(outer_lock) = env::var_os(LOCK_NAME) else { return };
    if outer_lock.as_bytes() != name.as_bytes() {
        return;
    }

    let Ok(view) = locks.look(name).await else { return };
    let Some(pid) = blocking_ancestor(&view, is_reader) else { return };
    log::info(format_args!(
        "this command waits for itself: an outer `redlock run` (pid {pid}) holds {name} until this command \
         ends; {advice}"
    ));
}

/// The id of an ancestor of this process whose hold keeps it out.
fn blocking_ancestor(view: &LockView, is_reader: bool) -> Option<u32> {
    // A reader yields to a waiting writer, which waits for the outer reader.
    let can_join_readers = is_reader && view.waiters().unwrap_or(0) == 0;

    for holding in view.holder().into_iter().chain(view.readers()) {
        if can_join_readers && holding.readers > 0 {
            continue;
        }

        let Some(pid) = holding.holder.and_then(|holder| holder.pid) else { continue };
        if supervise::is_ancestor(pid) {
            return Some(pid);
        }
    }
    None
}
