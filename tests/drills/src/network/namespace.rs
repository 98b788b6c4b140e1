//! A network namespace without a name. It ends when this handle and its processes are gone.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::panic::resume_unwind;
use std::process::{self, Command, Stdio};
use std::thread;

use anyhow::{Context as _, Result, ensure};

pub(super) struct Namespace(File);

impl Namespace {
    pub(super) fn new() -> Result<Self> {
        let file = on_new_thread(|| {
            move_thread(None)?;
            File::open("/proc/thread-self/ns/net")
        });
        file.map(Self).context("cannot create a network namespace; use `tests/drills/run.sh --network`")
    }

    /// The path by which other programs can open this namespace.
    pub(super) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", process::id(), self.0.as_raw_fd())
    }

    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path())).arg(program);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a program to its end, and returns its output.
    pub(super) fn run(&self, program: &str, arguments: &[&str], input: &str) -> Result<String> {
        let mut child = self.command(program).args(arguments).spawn().context("cannot start nsenter")?;
        let written = child.stdin.take().context("stdin is not a pipe")?.write_all(input.as_bytes());
        let output = child.wait_with_output()?;

        ensure!(
            output.status.success(),
            "{program} failed: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        written?;
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Calls a function whose sockets belong to this namespace.
    pub(super) fn enter<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_new_thread(|| {
            move_thread(Some(&self.0))?;
            work()
        })
    }
}

fn on_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(work).join()).unwrap_or_else(|panic| resume_unwind(panic))
}

/// Moves the calling thread into this network namespace, or into a new one.
#[allow(unsafe_code, reason = "the standard library has no namespaces")]
fn move_thread(namespace: Option<&File>) -> io::Result<()> {
    // SAFETY: neither call takes a pointer, and `CLONE_NEWNET` leaves memory and descriptors
    // shared.
    let result = unsafe {
        match namespace {
            Some(file) => libc::setns(file.as_raw_fd(), libc::CLONE_NEWNET),
            None => libc::unshare(libc::CLONE_NEWNET),
        }
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
