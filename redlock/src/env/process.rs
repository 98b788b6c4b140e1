//! Detects forks. After a fork, the threads of the library exist only in the parent.

use std::cell::Cell;

thread_local! {
    /// The current process, while this thread runs the work of [`Process::ask_once`].
    static KNOWN: Cell<Option<Process>> = const { Cell::new(None) };
}

/// The process in which something was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process(u32);

impl Process {
    pub(crate) fn current() -> Self {
        #[cfg(test)]
        if IS_CHILD.get() {
            return Self(0);
        }

        KNOWN.get().unwrap_or_else(|| Self(std::process::id()))
    }

    /// Runs work that checks for a fork several times, with one system call for all checks.
    ///
    /// A child has only the thread that forked. So the process cannot change while this thread runs
    /// the library's code, but `work` must not run the work of a holder, which may fork.
    #[inline]
    pub(crate) fn ask_once<T>(work: impl FnOnce() -> T) -> T {
        let _restore = Restore(KNOWN.replace(Some(Self::current())));
        work()
    }

    /// Runs the work as if this thread were a forked child. Unlike after a real fork, the test can
    /// see all its effects.
    #[cfg(test)]
    pub(crate) fn as_child<T>(work: impl FnOnce() -> T) -> T {
        IS_CHILD.set(true);
        let result = work();
        IS_CHILD.set(false);
        result
    }

    /// Whether the current process is a different one, and so a forked child.
    pub(crate) fn is_forked(self) -> bool {
        Self::current() != self
    }
}

/// Puts the earlier value of [`KNOWN`] back, even after a panic.
struct Restore(Option<Process>);

impl Drop for Restore {
    #[inline]
    fn drop(&mut self) {
        KNOWN.set(self.0);
    }
}

#[cfg(test)]
thread_local! {
    static IS_CHILD: Cell<bool> = const { Cell::new(false) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_remembered_only_during_the_work() {
        let process = Process::current();
        Process::ask_once(|| {
            Process::ask_once(|| ());
            assert_eq!(KNOWN.get(), Some(process));
        });
        assert_eq!(KNOWN.get(), None);

        assert!(std::panic::catch_unwind(|| Process::ask_once(|| panic!("the work fails"))).is_err());
        assert_eq!(KNOWN.get(), None);
    }
}
