//! Starts PostgreSQL servers, for tests of the data that a lock protects.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::home::{Home, failed};
use super::variables::hide_users_settings;
use super::{ServerError, program};

const NAME: &str = "postgres";
/// The timeout of a start or a stop. It is long because the machine may be busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// PostgreSQL refuses to run as root, so root runs it with this user and group id.
const NOBODY: u32 = 65_534;

/// A PostgreSQL server for a test. Dropping it stops the server and removes its data.
///
/// The server listens only on a Unix socket in its private data directory.
#[derive(Debug)]
pub struct PostgresServer {
    home: Home,
}

impl PostgresServer {
    /// Creates an empty database, starts its server, and waits until it accepts connections.
    ///
    /// # Errors
    /// [`ServerError::NotInstalled`] says what to install. [`ServerError::NotStarted`] has the
    /// server's log.
    pub fn start() -> Result<Self, ServerError> {
        let initdb = program::initdb()?;
        let server = Self { home: Home::create(NAME, None)? };
        server.create_database(&initdb)?;

        let mut command = server.command(&initdb.with_file_name("postgres"));
        // The port only names the socket.
        command.arg("-k").arg(server.data()).args(["--port=5432", "--listen_addresses="]);
        command.args(["--fsync=off", "--shared_buffers=8MB", "--dynamic_shared_memory_type=mmap"]);

        server.home.start(NAME, &mut command, TIMEOUT, || {
            let status = fs::read_to_string(server.data().join("postmaster.pid")).unwrap_or_default();
            status.lines().any(|line| line.trim() == "ready")
        })?;
        Ok(server)
    }

    /// The connection string of the superuser, in the `key=value` format of libpq.
    pub fn connection_string(&self) -> String {
        let directory = self.data().display().to_string().replace('\\', r"\\").replace('\'', r"\'");
        format!("host='{directory}' port=5432 user=postgres dbname=postgres")
    }

    fn data(&self) -> PathBuf {
        self.home.path().join("data")
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.home.path()).arg("-D").arg(self.data());
        // `initdb` runs without a `ServerProcess`. On macOS, the server needs an explicit locale.
        hide_users_settings(command.env("LC_ALL", "C"));
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    fn create_database(&self, initdb: &Path) -> Result<(), ServerError> {
        if geteuid().is_root() {
            chown(self.home.path(), Some(NOBODY), Some(NOBODY))
                .map_err(|error| failed(NAME, "give its directory to the user nobody", error))?;
        }

        let options = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-sync"];
        let output = self.command(initdb).args(options).output();
        let output = output.map_err(|error| failed(NAME, &format!("run {}", initdb.display()), error))?;
        if output.status.success() {
            return Ok(());
        }

        Err(ServerError::NotStarted {
            server: NAME.to_owned(),
            reason: format!("initdb failed ({})", output.status),
            log: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }
}

impl Drop for PostgresServer {
    /// Requests an immediate shutdown. Unlike SIGKILL, that frees the server's shared memory.
    fn drop(&mut self) {
        let Some(pid) = self.home.pid().and_then(|pid| Pid::from_raw(pid.cast_signed())) else { return };
        let _ = kill_process(pid, Signal::QUIT);

        let deadline = Instant::now() + TIMEOUT;
        while self.home.is_running() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
    }
}
