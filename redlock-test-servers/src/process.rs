//! The process of a test server. It ends with its value, and with the program that started it.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::variables::hide_users_settings;

/// The watchdog. Its stdin is a pipe from this program, which closes when this program ends, even
/// by SIGKILL.
const WATCHDOG: &str = r#"read -r pid; read -r end; [ -n "$pid" ] && kill -KILL "$pid"; rm -rf -- "$1""#;

#[derive(Debug)]
pub(super) struct ServerProcess {
    server: Child,
    watchdog: Child,
    pub(super) is_paused: bool,
}

impl ServerProcess {
    /// Starts `command`. If this program dies, the process is killed and `directory` is removed.
    ///
    /// Both processes get their own process group, so that Ctrl-C only reaches this program.
    pub(super) fn spawn(command: &mut Command, directory: &Path) -> io::Result<Self> {
        // Start the watchdog first, so that the server is hardly ever unwatched.
        let mut watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG, "sh"])
            .arg(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;

        hide_users_settings(command);
        let server = match command.stdin(Stdio::null()).process_group(0).spawn() {
            Ok(server) => server,
            Err(error) => {
                dismiss(&mut watchdog);
                return Err(error);
            }
        };

        let mut process = Self { server, watchdog, is_paused: false };
        let pid = process.pid();
        if let Some(pipe) = &mut process.watchdog.stdin {
            writeln!(pipe, "{pid}")?;
        }
        Ok(process)
    }

    pub(super) fn pid(&self) -> u32 {
        self.server.id()
    }

    /// Whether the process has not ended. This does not collect the process, so its id stays
    /// reserved until this value is dropped. No signal can ever hit an unrelated process.
    pub(super) fn is_running(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(Pid::from_child(&self.server)), options).is_ok_and(|end| end.is_none())
    }

    /// Pauses the process (SIGSTOP). Returns once it has stopped or ended.
    pub(super) fn pause(&mut self) -> io::Result<()> {
        let pid = Pid::from_child(&self.server);
        kill_process(pid, Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options)?;
        self.is_paused = true;
        Ok(())
    }

    /// Continues the process (SIGCONT).
    pub(super) fn resume(&mut self) -> io::Result<()> {
        self.is_paused = false;
        Ok(kill_process(Pid::from_child(&self.server), Signal::CONT)?)
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Collect the server last. Until then its id cannot be reused.
        let _ = self.server.kill();
        dismiss(&mut self.watchdog);
        let _ = self.server.wait();
    }
}

fn dismiss(watchdog: &mut Child) {
    let _ = watchdog.kill();
    let _ = watchdog.wait();
}
