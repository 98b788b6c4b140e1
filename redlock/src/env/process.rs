//! Detects forks. After a fork, the threads of the library exist only in the parent.

/// The process in which something was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process(u32);

impl Process {
    pub(crate) fn current() -> Self {
        #[cfg(test)]
        if IS_CHILD.get() {
            return Self(0);
        }

        Self(std::process::id())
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

#[cfg(test)]
thread_local! {
    static IS_CHILD: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}
