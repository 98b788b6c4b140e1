//! The socket on which the front receives the command's notifications.

use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::unix::net::UnixDatagram;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex};

use redlock::Instant;
use rustix::io::Errno;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, UCred, recvmsg, sockopt};
use rustix::process::geteuid;

use super::watchdog::Phase;
use crate::supervise::system::descendants;

/// The assignments that are not relayed. The front stays the main process, and goes on when its
/// command stops after a lost leadership. The others come with file descriptors, which are closed
/// on receipt.
const DROPPED_PREFIXES: [&str; 4] = ["MAINPID", "STOPPING=", "BARRIER=", "FD"];

/// Relays messages to this queue from now on, and updates the phase if there is a watchdog. Returns
/// the socket's name.
pub(super) fn start(queue: SyncSender<String>, phase: Option<Arc<Mutex<Phase>>>) -> io::Result<String> {
    // An abstract socket needs no writable directory, and leaves no file behind.
    let name = format!("@redlock/{}/{}", std::process::id(), Instant::now().as_nanos());
    let socket = UnixDatagram::bind_addr(&super::address(name.as_bytes())?)?;
    sockopt::set_socket_passcred(&socket, true)?;

    super::spawn("relay", move || serve(&socket, &queue, phase.as_deref()))?;
    Ok(name)
}

/// Relays messages until the socket fails.
fn serve(socket: &UnixDatagram, queue: &SyncSender<String>, phase: Option<&Mutex<Phase>>) {
    loop {
        let received = match receive(socket) {
            Ok(Some(message)) => message,
            Ok(None) | Err(Errno::INTR) => continue,
            Err(_) => return,
        };

        let message = relayed(&received, phase);
        if !message.is_empty() {
            let _ = queue.send(message);
        }
    }
}

/// Waits for a message. `None` if an unrelated process has sent it.
fn receive(socket: &UnixDatagram) -> Result<Option<String>, Errno> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    // This is the largest message that systemd accepts.
    let mut bytes = [0; 4_096];
    let received =
        recvmsg(socket, &mut [IoSliceMut::new(&mut bytes)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;

    let has_trusted_sender = ancillary
        .drain()
        .any(|part| matches!(part, RecvAncillaryMessage::ScmCredentials(sender) if is_trusted(sender)));
    if !has_trusted_sender {
        return Ok(None);
    }

    let message = bytes.get(..received.bytes).unwrap_or_default();
    Ok(Some(String::from_utf8_lossy(message).into_owned()))
}

/// Every user can write to an abstract socket. A sender of another user counts only as a process of
/// the command.
fn is_trusted(sender: UCred) -> bool {
    sender.uid == geteuid() || descendants::find(sender.pid).is_some()
}

/// Updates the phase with a message of the command, and returns the text for the service manager.
fn relayed(message: &str, phase: Option<&Mutex<Phase>>) -> String {
    let mut lines: Vec<&str> = message.lines().filter(|line| !is_dropped(line)).collect();

    if let Some(phase) = phase {
        let mut phase = super::lock(phase);
        let before = *phase;
        for line in message.lines() {
            phase.notified(line, Instant::now());
        }

        // The next ping of either side may take the whole time of the watchdog.
        if *phase != before {
            lines.push("WATCHDOG=1");
        }
    }

    lines.join("\n")
}

fn is_dropped(line: &str) -> bool {
    DROPPED_PREFIXES.iter().any(|prefix| line.starts_with(prefix))
}
