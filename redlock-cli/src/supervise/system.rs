//! The differences between systems in how processes are found and signalled. Both sides have the same items.
//!
//! | | Linux | portable, as on macOS |
//! |---|---|---|
//! | list of processes | `/proc` | ps(1), without signal handlers and open files |
//! | orphans of the command | become our children | are known by their process group |
//! | the keeper dies | the kernel kills the command | the listener does |
//!
//! `REDLOCK_BUILD_PORTABLE=1` at build time selects the portable side on Linux, so that tests can run it.

#[cfg(linux_side)]
mod linux;
#[cfg(not(linux_side))]
mod portable;

#[cfg(linux_side)]
pub(crate) use linux::*;
#[cfg(not(linux_side))]
pub(crate) use portable::*;

/// Whether orphans stay below this process. Otherwise the death of a parent cuts the way to its children.
pub(super) const ADOPTS_ORPHANS: bool = cfg!(linux_side);
/// Whether the signals that another process catches or ignores are known.
pub(super) const SHOWS_HANDLERS: bool = cfg!(linux_side);
/// Whether [`die_with_parent`] has an effect.
pub(super) const KILLS_WITH_PARENT: bool = cfg!(linux_side);

#[cfg(test)]
mod tests {
    /// The tests of the Linux side would vanish silently with it.
    #[test]
    fn linux_is_portable_only_on_request() {
        let is_requested = option_env!("REDLOCK_BUILD_PORTABLE") == Some("1");
        assert_eq!(cfg!(linux_side), cfg!(target_os = "linux") && !is_requested);
    }
}
