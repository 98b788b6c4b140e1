//! systemd's notifications, with a socket in the place of systemd.

use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Duration;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg, sockopt};
use rustix::process::Signal;

use crate::processes::{hold, keeper, send};
use crate::support::{Process, Sandbox, finish};

/// A service that sends its argument as a notification, and then waits for the end of its stdin.
const NOTIFYING: &str = "
import os, socket, sys
assert 'WATCHDOG_PID' not in os.environ
address = os.environ['NOTIFY_SOCKET'].replace('@', '\\0', 1)
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(sys.argv[1].encode(), address)
sys.stdin.read()";

struct Manager {
    sandbox: Sandbox,
    socket: UnixDatagram,
}

impl Manager {
    fn new() -> Self {
        let sandbox = Sandbox::new();
        let socket = UnixDatagram::bind(sandbox.path("notify")).unwrap();
        sockopt::set_socket_passcred(&socket, true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self { sandbox, socket }
    }

    fn unit(&self, subcommand: &str, message: &str) -> Command {
        let mut command = self.sandbox.redlock(subcommand, &["a", "python3", "-SIc", NOTIFYING, message]);
        command.env("NOTIFY_SOCKET", self.sandbox.path("notify"));
        command
    }

    /// The next message, which must come from the main process.
    fn next(&self, main: &Process) -> String {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let mut bytes = [0; 256];
        let mut buffers = [IoSliceMut::new(&mut bytes)];
        let length = recvmsg(&self.socket, &mut buffers, &mut ancillary, RecvFlags::empty()).unwrap().bytes;
        let Some(RecvAncillaryMessage::ScmCredentials(sender)) = ancillary.drain().next() else { panic!() };
        assert_eq!(sender.pid.as_raw_pid(), main.pid());
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    }
}

#[test]
fn standby_is_ready_and_the_service_is_relayed() {
    for subcommand in ["run", "elect"] {
        let manager = Manager::new();
        let mut holder = hold(&manager.sandbox);
        let unit = Process::start(manager.unit(subcommand, "MAINPID=1\nREADY=1\nSTOPPING=1\nSTATUS=Serving"));
        assert_eq!(manager.next(&unit), "READY=1\nSTATUS=Standby");
        holder.close_stdin();
        let mut messages = [manager.next(&unit), manager.next(&unit)];
        messages.sort();
        assert_eq!(messages, ["READY=1\nSTATUS=Serving", "STATUS=Active"]);
    }
}

#[test]
fn standby_pings_the_watchdog() {
    let manager = Manager::new();
    let _holder = hold(&manager.sandbox);
    let unit = Process::start(manager.unit("elect", "").env("WATCHDOG_USEC", "300000"));
    let pings = std::iter::repeat_with(|| manager.next(&unit)).take(4);
    assert!(pings.filter(|message| message == "WATCHDOG=1").count() >= 3);
}

#[test]
fn watchdog_is_pinged_only_during_start_and_stop() {
    let service = "
import os, signal, socket, sys
signal.signal(signal.SIGTERM, signal.SIG_IGN)
address = os.environ['NOTIFY_SOCKET'].replace('@', '\\0', 1)
for line in sys.stdin: socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(line.encode(), address)";
    let manager = Manager::new();
    let mut unit = manager.sandbox.redlock("elect", &["a", "python3", "-SIc", service]);
    unit.env("NOTIFY_SOCKET", manager.sandbox.path("notify")).env("WATCHDOG_USEC", "150000");
    let mut unit = Process::start(unit);
    let messages_before = |unit: &mut Process, line: &str| {
        unit.say(line);
        std::iter::repeat_with(|| manager.next(unit)).take_while(|message| !message.starts_with(line)).count()
    };
    while !manager.next(&unit).starts_with("STATUS=Active") {}
    assert_eq!([(); 5].map(|()| manager.next(&unit)), ["WATCHDOG=1"; 5]);

    messages_before(&mut unit, "READY=1");
    std::thread::sleep(Duration::from_millis(500));
    assert!(messages_before(&mut unit, "STATUS=Hanging") <= 1, "only one ping can be on its way");

    unit.signal(Signal::TERM);
    assert_eq!([(); 5].map(|()| manager.next(&unit)), ["WATCHDOG=1"; 5]);
}

#[test]
fn wrong_socket_stops_no_command() {
    let sandbox = Sandbox::new();
    finish(sandbox.run(&["a", "true"]).env("NOTIFY_SOCKET", "nowhere"))
        .exits(0)
        .reports("NOTIFY_SOCKET=nowhere");
}

#[test]
fn default_kill_mode_is_explained() {
    let sandbox = Sandbox::new();
    let mut unit = sandbox.redlock("elect", &["a", "sh", "-c", "echo ready; exec sleep 1000"]);
    let mut unit = Process::start(unit.env("INVOCATION_ID", "1"));
    assert_eq!(unit.line(), "ready");
    send(keeper(unit.pid()), Signal::TERM);
    unit.wait_for_stderr("set KillMode=mixed");
}
