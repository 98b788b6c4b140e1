//! The name of this machine.

/// The host name, as the system has it. It may be empty, and contain any character.
#[cfg(unix)]
pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The host name, as the system has it. It may be empty, and contain any character.
#[cfg(windows)]
pub(crate) fn host_name() -> String {
    hostname::get().unwrap_or_default().to_string_lossy().into_owned()
}
