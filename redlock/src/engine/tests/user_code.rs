//! No waker, node or other code of the user runs under a mutex of the library.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, RawWaker, RawWakerVTable, Waker};
use std::time::Duration;

use crate::backend::memory::MemoryNode;
use crate::backend::watchers::Watchers;
use crate::env::{catch_panic, lock, mutex_checks};
use crate::testing::virtual_env::VirtualEnv;
use crate::testing::{mutex_around_user_code, real_env};
use crate::{Locks, Protections};

/// A waker that wakes nothing, and counts as the user's code when it is cloned, called or dropped.
/// Wakers with different numbers belong to different tasks.
#[allow(unsafe_code, reason = "`Wake` has no method for a clone")]
fn checked_waker(number: usize) -> Waker {
    static VTABLE: RawWakerVTable = RawWakerVTable::new(clone, check, check, check);

    fn clone(data: *const ()) -> RawWaker {
        check(data);
        RawWaker::new(data, &VTABLE)
    }

    fn check(_: *const ()) {
        mutex_checks::note_user_code();
    }

    // SAFETY: No function of the table reads the pointer, and all of them work on any thread.
    unsafe { Waker::new(std::ptr::without_provenance(number), &VTABLE) }
}

fn assert_pending(future: impl Future, task: usize) {
    assert!(pin!(future).poll(&mut Context::from_waker(&checked_waker(task))).is_pending());
}

#[test]
fn user_code_is_noticed_only_under_a_mutex() {
    let mutexes = [Mutex::new(()), Mutex::new(())];
    let [outer, inner] = [lock(&mutexes[0]), lock(&mutexes[1])];

    drop(outer);
    catch_panic(|| ());
    drop(inner);
    let under_mutex = mutex_around_user_code();
    catch_panic(|| ());

    assert_eq!(under_mutex.unwrap().file(), file!());
    assert_eq!(mutex_around_user_code(), None);
}

#[test]
fn watchers_are_woken_outside_the_table() {
    let notifications: [fn(&Watchers<u8, ()>); 2] =
        [|watchers| watchers.notify(&1, ()), |watchers| watchers.notify_all(())];

    for notify in notifications {
        let watchers = Arc::new(Watchers::default());
        let mut watcher = watchers.watch(1);
        let mut changed = pin!(watcher.changed());
        assert_pending(&mut changed, 1);

        notify(&watchers);

        assert_eq!(mutex_around_user_code(), None);
    }
}

#[test]
fn timer_clones_and_drops_wakers_outside_its_queue() {
    let env = real_env().unwrap();
    let mut sleep = env.sleep_until(env.now().saturating_add(Duration::from_secs(3_600)));

    for task in [1, 2] {
        assert_pending(&mut sleep, task);
        assert_eq!(mutex_around_user_code(), None);
    }
    drop(sleep);

    assert_eq!(mutex_around_user_code(), None);
}

#[test]
fn default_calls_wakers_and_names_outside_its_mutex() {
    struct Name;

    impl AsRef<[u8]> for Name {
        fn as_ref(&self) -> &[u8] {
            mutex_checks::note_user_code();
            b"a"
        }
    }

    let sim = VirtualEnv::new(1);
    let in_memory = || sim.block_on(Locks::builder().env(sim.env()).memory().build()).unwrap();
    crate::set_default(in_memory());
    let _guard = sim.block_on(crate::lock(Name).acquire()).unwrap();
    assert_eq!(mutex_around_user_code(), None);
    let mut waiter = pin!(crate::lock("a").acquire());
    assert_pending(&mut waiter, 1);

    crate::set_default(in_memory());

    assert_eq!(mutex_around_user_code(), None);
    assert!(matches!(sim.block_on(waiter), Err(crate::AcquireError::ShutDown)));
    sim.block_on(crate::close_default(Duration::ZERO)).unwrap();
}

#[test]
fn monitor_reads_the_clocks_of_nodes_outside_its_mutex() {
    let sim = VirtualEnv::new(1);
    let node = MemoryNode::guarded("node", sim.env(), Protections::default());
    let _locks = sim.block_on(Locks::builder().env(sim.env()).node(node).init()).unwrap();

    sim.advance(Duration::from_secs(10));

    assert_eq!(mutex_around_user_code(), None);
}
