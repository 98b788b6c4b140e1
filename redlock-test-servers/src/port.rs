//! Finds ports for test servers. Many test processes run at the same time.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::net::TcpListener;
use std::process;

use rand::TryRng as _;
use rand::rngs::SysRng;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::{Pid, getuid, test_kill_process};

use super::{ServerError, home};

/// The range is below the ports that Linux and macOS use for outgoing connections, so none of those
/// takes the port of a server that is down. It is also below 55535, because the cluster bus of
/// Redis uses the port + 10000.
const MIN_PORT: u16 = 20_000;
const MAX_PORT: u16 = 32_767;
const MAX_ATTEMPTS: u32 = 100;

/// Finds a port on which nobody listens, outside of the range for outgoing connections.
///
/// No other test of this user gets the port while this process runs, even if its server is down.
/// Otherwise clients that wait for that server could connect to another one. Unrelated programs may
/// still take the port before it is used; try again then.
///
/// # Errors
/// If there is no free port, or no random number to choose one.
pub fn free(host: &str) -> io::Result<u16> {
    let mut last_error = io::Error::from(io::ErrorKind::AddrInUse);
    for _ in 0..MAX_ATTEMPTS {
        let random = SysRng.try_next_u32().map_err(io::Error::other)?;
        let port = MIN_PORT + (random % u32::from(MAX_PORT - MIN_PORT + 1)) as u16;
        match TcpListener::bind((host, port)) {
            Ok(_) if reserve(port) => return Ok(port),
            Ok(_) => {}
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// As [`free`], for a server of this kind.
pub(super) fn free_for(kind: &str, host: &str) -> Result<u16, ServerError> {
    free(host).map_err(|error| home::failed(kind, "find a free port", error))
}

/// Repeats `start` if another program took a port first, unless the caller chose a `fixed` port.
pub(super) fn retry_if_taken<T>(
    fixed: Option<u16>,
    start: impl Fn() -> Result<T, ServerError>,
) -> Result<T, ServerError> {
    const MAX_STARTS: u32 = 20;

    for _ in 1..MAX_STARTS {
        match start() {
            Err(ServerError::NotStarted { log, .. }) if fixed.is_none() && reports_taken_port(&log) => {}
            result => return result,
        }
    }
    start()
}

fn reports_taken_port(log: &str) -> bool {
    // ZooKeeper logs the second text if its port for elections is taken.
    log.contains("already in use") || log.contains("Leaving listener")
}

/// Reserves a port for this process, unless another running process has it. If reservations cannot
/// be stored, the port counts as free.
fn reserve(port: u16) -> bool {
    // Another user could not write to a shared folder.
    let folder = std::env::temp_dir().join(format!("redlock-test-ports-{}", getuid().as_raw()));
    let _ = fs::create_dir_all(&folder);

    let path = folder.join(port.to_string());
    let opened = File::options().read(true).write(true).create(true).truncate(false).open(path);
    let Ok(mut reservation) = opened else { return true };
    if flock(&reservation, FlockOperation::NonBlockingLockExclusive).is_err() {
        return false;
    }

    if names_running_process(&mut reservation) {
        return false;
    }

    write_own_pid(&mut reservation).is_ok()
}

fn names_running_process(reservation: &mut File) -> bool {
    let mut text = String::new();
    let _ = reservation.read_to_string(&mut text);
    let Some(pid) = text.parse().ok().and_then(Pid::from_raw) else { return false };

    test_kill_process(pid) != Err(Errno::SRCH)
}

fn write_own_pid(reservation: &mut File) -> io::Result<()> {
    reservation.set_len(0)?;
    reservation.rewind()?;
    write!(reservation, "{}", process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_reserved_once() {
        let port = free("127.0.0.1").unwrap();
        assert!(!reserve(port), "this process has it");
    }
}
