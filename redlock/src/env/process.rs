//! Detects forks. After a fork, the threads of the library exist only in the parent.

/// The process in which something was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process(u32);

impl Process {
    pub(crate) fn current() -> Self {
        Self(std::process::id())
    }

    /// Whether the current process is a different one, and so a forked child.
    pub(crate) fn is_forked(self) -> bool {
        Self::current() != self
    }
}
