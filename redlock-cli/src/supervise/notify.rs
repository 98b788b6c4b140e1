//! The notifications of systemd's `Type=notify`; see sd_notify(3).
//!
//! systemd accepts them only from the main process, which is the front. So the command gets a socket of the
//! front, and the front relays its messages. The front speaks for a standby, which has no command. Threads do
//! the I/O, because a manager that does not read must not block supervision.

#[cfg(target_os = "linux")]
mod relay;
mod watchdog;

#[cfg(target_os = "linux")]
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

const SOCKET: &str = "NOTIFY_SOCKET";
const WATCHDOG_PID: &str = "WATCHDOG_PID";
/// How many messages can wait to be sent.
const QUEUE_LENGTH: usize = 64;

/// The connection to the service manager.
pub(super) struct Notifier {
    queue: SyncSender<String>,
    /// The time between two pings, if the unit has `WatchdogSec`.
    ping_interval: Option<Duration>,
    pinged_at: Instant,
    /// Shared with the relay.
    phase: Arc<Mutex<Phase>>,
    stop_timeout: Duration,
}

impl Notifier {
    /// Connects if a service manager listens, and gives the keeper the variables that the command inherits.
    pub(super) fn start(keeper: &mut Command, stop_timeout: Option<Duration>) -> Option<Self> {
        let name = env::var_os(SOCKET).filter(|name| !name.is_empty())?;
        let started = Self::connect(name.as_bytes(), keeper, stop_timeout);
        let warn = |error: &io::Error| {
            log::warn(format_args!(
                "cannot notify the service manager at {SOCKET}={}: {error}",
                name.display()
            ));
        };
        started.inspect_err(warn).ok()
    }

    fn connect(name: &[u8], keeper: &mut Command, stop_timeout: Option<Duration>) -> io::Result<Self> {
        let (manager, socket) = (address(name)?, UnixDatagram::unbound()?);
        let (queue, messages) = sync_channel::<String>(QUEUE_LENGTH);
        spawn("notify", move || {
            for message in messages {
                // The manager notices a missing message by its own timeouts.
                let _ = socket.send_to_addr(message.as_bytes(), &manager);
            }
        })?;
        let is_watched = env::var(WATCHDOG_PID).ok().is_none_or(|pid| pid.parse() == Ok(std::process::id()));
        let micros = env::var("WATCHDOG_USEC").ok().and_then(|micros| micros.parse::<u64>().ok());
        let ping_interval =
            micros.filter(|&micros| micros > 0 && is_watched).map(|all| Duration::from_micros(all / 3));
        if is_watched {
            // The command would not ping for another process id.
            keeper.env_remove(WATCHDOG_PID);
        }
        let phase = Arc::new(Mutex::new(Phase::Standby));
        #[cfg(target_os = "linux")]
        keeper.env(SOCKET, relay::start(queue.clone(), ping_interval.map(|_| Arc::clone(&phase)))?);
        let stop_timeout = stop_timeout.unwrap_or_default().max(DEFAULT_TIMEOUT);
        Ok(Self { queue, ping_interval, pinged_at: Instant::now(), phase, stop_timeout })
    }

    /// Reports a standby. Its start is complete, or a unit on a machine that never leads would time out.
    pub(super) fn standby(&self) {
        *lock(&self.phase) = Phase::Standby;
        self.send("READY=1\nSTATUS=Standby");
    }

    /// Reports the start of the command.
    pub(super) fn active(&self) {
        lock(&self.phase).start(Instant::now());
        self.send(if self.ping_interval.is_some() { "STATUS=Active\nWATCHDOG=1" } else { "STATUS=Active" });
    }

    pub(super) fn stopping(&self) {
        lock(&self.phase).stop(Instant::now().saturating_add(self.stop_timeout));
    }

    /// Pings the watchdog if that is due. A command that has started must ping itself, so that a hang is noticed.
    pub(super) fn ping(&mut self, has_command: bool) {
        let now = Instant::now();
        let is_ours = !has_command || lock(&self.phase).is_covered(now);
        if is_ours
            && self.ping_interval.is_some_and(|interval| now.saturating_since(self.pinged_at) >= interval / 2)
        {
            self.pinged_at = now;
            self.send("WATCHDOG=1");
        }
    }

    pub(super) fn ping_interval(&self) -> Option<Duration> {
        self.ping_interval
    }

    fn send(&self, message: &str) {
        let _ = self.queue.try_send(message.to_owned());
    }
}

/// Whether the service manager has started this process itself, as far as it says so.
pub(super) fn is_main_process(pid: u32) -> bool {
    env::var("SYSTEMD_EXEC_PID").ok().is_none_or(|main| main.parse() == Ok(pid))
}

fn lock(phase: &Mutex<Phase>) -> MutexGuard<'_, Phase> {
    phase.lock().unwrap_or_else(PoisonError::into_inner)
}

fn address(name: &[u8]) -> io::Result<SocketAddr> {
    match name {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        [b'/', ..] => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(name)),
        _ => Err(io::Error::other("expected a path, or a name that begins with @")),
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    without_signals(|| thread::Builder::new().name(name.to_owned()).spawn(work)).map(drop)
}
