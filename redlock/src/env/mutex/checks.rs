//! Notices the user's code under a mutex, and lets unit tests preempt a thread around each mutex.
//!
//! A finding is only recorded, so that a user's tests never panic because of it.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::sync::Mutex;

use super::lock_unchecked;

/// Benchmarks need the feature `testing` too, so release builds do not count.
const IS_COUNTING: bool = cfg!(any(test, debug_assertions));

/// The place in the source at which a mutex was locked.
type Site = &'static Location<'static>;

/// The mutexes of one thread. It has no destructor, so it also works while the thread is ending.
struct Record {
    guards: Cell<usize>,
    /// The site of the outermost guard. Only meaningful while `guards` is not zero.
    outermost: Cell<Option<Site>>,
    /// A mutex under which the user's code has run.
    finding: Cell<Option<Site>>,
}

thread_local! {
    static RECORD: Record =
        const { Record { guards: Cell::new(0), outermost: Cell::new(None), finding: Cell::new(None) } };
}

/// A guard that is counted for its thread.
pub(crate) struct MutexGuard<'a, T: ?Sized> {
    guard: std::sync::MutexGuard<'a, T>,
    /// This field is the last, so the mutex is unlocked before the count falls.
    _counted: Counted,
}

/// Locks a mutex as [`lock_unchecked`] does, and counts the guard.
#[cfg_attr(any(test, debug_assertions), track_caller)]
#[inline]
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    if IS_COUNTING {
        count_guard(Location::caller());
    }

    MutexGuard { guard: lock_unchecked(mutex), _counted: Counted }
}

fn count_guard(site: Site) {
    #[cfg(test)]
    preempt();

    RECORD.with(|record| {
        let earlier = record.guards.get();
        record.guards.set(earlier + 1);
        if earlier == 0 {
            record.outermost.set(Some(site));
        }
    });
}

/// Lowers the count of guards when it is dropped.
struct Counted;

impl Drop for Counted {
    #[inline]
    fn drop(&mut self) {
        if IS_COUNTING {
            RECORD.with(|record| record.guards.set(record.guards.get() - 1));
        }

        #[cfg(test)]
        preempt();
    }
}

impl<T: ?Sized> Deref for MutexGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T: ?Sized> DerefMut for MutexGuard<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

/// Records a finding if this thread holds a mutex. Call it wherever the user's code runs.
#[inline]
pub(crate) fn note_user_code() {
    if !IS_COUNTING {
        return;
    }

    RECORD.with(|record| {
        if record.guards.get() > 0 {
            record.finding.set(record.outermost.get());
        }
    });
}

/// Returns this thread's latest finding, and forgets it.
pub(crate) fn take_finding() -> Option<Site> {
    RECORD.with(|record| record.finding.take())
}

#[cfg(test)]
type Preemption = Box<dyn FnMut()>;

#[cfg(test)]
thread_local! {
    static PREEMPTION: Cell<Option<Preemption>> = const { Cell::new(None) };
}

/// Makes this thread call `preemption` just before it locks a mutex, and just after it unlocks one.
/// These are the points at which another thread can overtake it.
#[cfg(test)]
pub(crate) fn set_preemption(preemption: Option<Preemption>) {
    PREEMPTION.set(preemption);
}

#[cfg(test)]
fn preempt() {
    if RECORD.with(|record| record.guards.get()) > 0 {
        return;
    }

    // Take the function out while it runs, so that it is not preempted itself.
    if let Ok(Some(mut preemption)) = PREEMPTION.try_with(Cell::take) {
        preemption();
        PREEMPTION.set(Some(preemption));
    }
}
