//! The notifications of systemd's `Type=notify`; see sd_notify(3).
//!
//! systemd accepts them only from the main process, which is the front. So the command gets a
//! socket of the front, and the front relays its messages. The front speaks for a standby, which
//! has no command. Threads do the I/O, because a manager that does not read must not block
//! supervision.

#[cfg(linux_side)]
mod relay;
mod watchdog;

#[cfg(linux_side)]
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Command;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{env, io, thread};

use redlock::Instant;

use crate::log;
use crate::signal_mask::without_signals;
use watchdog::{DEFAULT_TIMEOUT, Phase};

/// The variable with the address for notifications.
const SOCKET: &str = "NOTIFY_SOCKET";
/// The variable with the id of the process that must ping the watchdog.
const WATCHDOG_PID: &str = "WATCHDOG_PID";
/// How many messages can wait to be sent.
const QUEUE_LENGTH: usize = 64;

/// The connection to the service manager.
pub(super) struct Notifier {
    queue: SyncSender<String>,
    /// The time between two pings, if the unit has `WatchdogSec`.
    pub(super) ping_interval: Option<Duration>,
    pinged_at: Instant,
    /// Shared with the relay.
    phase: Arc<Mutex<Phase>>,
    stop_timeout: Duration,
}

impl Notifier {
    /// Connects if a service manager listens, and gives the keeper the variables that the command
    /// inherits.
    pub(super) fn start(keeper: &mut Command, stop_timeout: Option<Duration>) -> Option<Self> {
        let name = env::var_os(SOCKET).filter(|name| !name.is_empty())?;

        let address = format!("{SOCKET}={}", name.display());
        Self::connect(name.as_bytes(), keeper, stop_timeout)
            .inspect_err(|error| {
                log::warn(format!("cannot notify the service manager at {address}: {error}"))
            })
            .ok()
    }

    fn connect(name: &[u8], keeper: &mut Command, stop_timeout: Option<Duration>) -> io::Result<Self> {
        let queue = start_sender(address(name)?)?;

        let mut ping_interval = None;
        if is_unset_or_pid(WATCHDOG_PID, std::process::id()) {
            ping_interval = configured_ping_interval();
            // The command would not ping for another process id.
            keeper.env_remove(WATCHDOG_PID);
        }

        let phase = Arc::new(Mutex::new(Phase::Standby));
        #[cfg(linux_side)]
        {
            // Only a watchdog needs the phase of the command.
            let watched_phase = ping_interval.is_some().then(|| Arc::clone(&phase));
            keeper.env(SOCKET, relay::start(queue.clone(), watched_phase)?);
        }

        let stop_timeout = stop_timeout.unwrap_or_default().max(DEFAULT_TIMEOUT);
        Ok(Self { queue, ping_interval, pinged_at: Instant::now(), phase, stop_timeout })
    }

    /// Reports a standby. Its start is complete, or a unit on a machine that never leads would time
    /// out.
    pub(super) fn standby(&self) {
        *lock(&self.phase) = Phase::Standby;
        self.send("READY=1\nSTATUS=Standby");
    }

    /// Reports the start of the command.
    pub(super) fn active(&self) {
        lock(&self.phase).start(Instant::now());
        self.send(if self.ping_interval.is_some() { "STATUS=Active\nWATCHDOG=1" } else { "STATUS=Active" });
    }

    /// Records that the command is stopping. The front pings in its place until the stop timeout.
    pub(super) fn stopping(&self) {
        lock(&self.phase).stop(Instant::now().saturating_add(self.stop_timeout));
    }

    /// Pings the watchdog if that is due.
    pub(super) fn ping(&mut self, has_command: bool) {
        let now = Instant::now();

        // A command that has started must ping itself, so that a hang is noticed.
        if has_command && !lock(&self.phase).is_covered(now) {
            return;
        }

        // The next call may come a whole interval later, so a ping is due after half of one.
        let Some(interval) = self.ping_interval else { return };
        if now.saturating_since(self.pinged_at) >= interval / 2 {
            self.pinged_at = now;
            self.send("WATCHDOG=1");
        }
    }

    fn send(&self, message: &str) {
        let _ = self.queue.try_send(message.to_owned());
    }
}

/// Whether the service manager has started this process itself, as far as it says so.
pub(super) fn is_main_process(pid: u32) -> bool {
    is_unset_or_pid("SYSTEMD_EXEC_PID", pid)
}

fn is_unset_or_pid(variable: &str, pid: u32) -> bool {
    let Ok(value) = env::var(variable) else { return true };
    value.parse() == Ok(pid)
}

/// A third of the unit's `WatchdogSec`. `None` without a watchdog.
fn configured_ping_interval() -> Option<Duration> {
    let micros: u64 = env::var("WATCHDOG_USEC").ok()?.parse().ok()?;
    if micros == 0 {
        return None;
    }

    Some(Duration::from_micros(micros / 3))
}

/// Starts the thread that sends messages to the service manager, and returns its queue.
fn start_sender(manager: SocketAddr) -> io::Result<SyncSender<String>> {
    let socket = UnixDatagram::unbound()?;
    let (queue, messages) = sync_channel::<String>(QUEUE_LENGTH);

    spawn("notify", move || {
        for message in messages {
            // The manager notices a missing message by its own timeouts.
            let _ = socket.send_to_addr(message.as_bytes(), &manager);
        }
    })?;
    Ok(queue)
}

fn lock(phase: &Mutex<Phase>) -> MutexGuard<'_, Phase> {
    phase.lock().unwrap_or_else(PoisonError::into_inner)
}

fn address(name: &[u8]) -> io::Result<SocketAddr> {
    match name {
        #[cfg(linux_side)]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        [b'/', ..] => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(name)),
        _ => Err(io::Error::other("expected a path, or a name that begins with @")),
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    without_signals(|| thread::Builder::new().name(name.to_owned()).spawn(work)).map(drop)
}
