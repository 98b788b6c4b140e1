//! Short tests that run on every store. To add one, copy a function, and add its name after a comma.
//!
//! Each of these starts its own servers. A check that has to wait belongs in `promises.rs`, where
//! many share them.

use redlock_testkit::support::LIMIT;

use crate::every_store::Store;

on_every_store!(dropped_guard_frees_its_lock);

fn dropped_guard_frees_its_lock(store: Store) {
    let servers = store.start();
    let holder = servers.client();
    let rival = servers.client();

    // The lock would outlast the wait of the rival.
    let guard = holder.lock("job").ttl(holder.as_async().max_ttl()).acquire().unwrap();
    assert!(rival.lock("job").try_acquire().unwrap().is_none());

    drop(guard);
    rival.lock("job").wait_at_most(LIMIT / 2).acquire().unwrap().release().unwrap();
}
