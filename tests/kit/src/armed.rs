//! Fails a test if a fault that it has armed for a particular message never fires.
//!
//! Such a test would otherwise pass without testing anything, for example after the client has
//! stopped sending that message.

use std::panic::Location;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::{fmt, thread};

use crate::support::eventually;

/// The faults of one fixture. Dropping it panics if one of them is still expected to fire.
#[derive(Debug, Default)]
pub struct ArmedFaults(Mutex<Vec<ArmedFault>>);

impl ArmedFaults {
    /// Adds a fault. Earlier ones are still expected to fire, even if this one replaces them in the
    /// fixture.
    #[track_caller]
    pub fn arm(&self, description: impl Into<String>) -> ArmedFault {
        let fault = ArmedFault(Arc::new(Record {
            description: description.into(),
            armed_at: Location::caller(),
            has_fired: AtomicBool::new(false),
            excuse: OnceLock::new(),
        }));

        self.outstanding().push(fault.clone());
        fault
    }

    fn outstanding(&self) -> MutexGuard<'_, Vec<ArmedFault>> {
        let mut faults = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        faults.retain(|fault| !fault.has_fired() && fault.0.excuse.get().is_none());
        faults
    }
}

impl Drop for ArmedFaults {
    fn drop(&mut self) {
        // A second panic would abort the process, and leave the test's servers behind.
        if thread::panicking() {
            return;
        }

        let missed: Vec<_> = self.outstanding().iter().map(ArmedFault::to_string).collect();
        assert!(
            missed.is_empty(),
            "these faults never fired:\n{}\nCall `wait` on a fault that fires late, or `may_miss` on one that need not fire.",
            missed.join("\n")
        );
    }
}

/// A handle to one fault. Dropping it does not disarm the fault.
#[derive(Debug, Clone)]
pub struct ArmedFault(Arc<Record>);

#[derive(Debug)]
struct Record {
    description: String,
    armed_at: &'static Location<'static>,
    has_fired: AtomicBool,
    excuse: OnceLock<&'static str>,
}

impl ArmedFault {
    /// Records that the fault has met its message. A fixture calls this before the client can see
    /// the effect.
    pub fn fire(&self) {
        self.0.has_fired.store(true, Ordering::SeqCst);
    }

    /// Whether the fault has met its message at least once.
    pub fn has_fired(&self) -> bool {
        self.0.has_fired.load(Ordering::SeqCst)
    }

    /// Waits until the fault has fired. Use it if no call of the test waits for that message.
    #[track_caller]
    pub fn wait(&self) {
        eventually(&format!("this fault fires: {self}"), || self.has_fired());
    }

    /// Lets the test pass even if the fault never fires.
    pub fn may_miss(&self, reason: &'static str) {
        self.0.excuse.get_or_init(|| reason);
    }
}

impl fmt::Display for ArmedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, armed at {}", self.0.description, self.0.armed_at)
    }
}
