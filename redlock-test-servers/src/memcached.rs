//! Starts memcached servers for tests.

mod options;

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::clock::ClockStep;
use super::home::{Home, impl_process_control};
use super::{ServerError, port, program};

pub use options::MemcachedOptions;

/// How long a server may take to get ready. It is long because the machine may be busy with other
/// tests.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// A memcached server for a test. Dropping it kills the process and removes its directory.
pub struct MemcachedServer {
    program: PathBuf,
    options: MemcachedOptions,
    port: u16,
    home: Home,
}

impl MemcachedServer {
    /// Starts a server on a free port of 127.0.0.1, and waits until it accepts connections.
    ///
    /// # Errors
    /// As [`MemcachedOptions::start`].
    pub fn start() -> Result<Self, ServerError> {
        Self::options().start()
    }

    /// Options to start a server differently.
    pub fn options() -> MemcachedOptions {
        MemcachedOptions::new()
    }

    fn start_once(options: &MemcachedOptions) -> Result<Self, ServerError> {
        let program = program::memcached()?;
        let port = match options.port {
            Some(port) => port,
            None => port::free_for("memcached", &options.host)?,
        };

        let server = Self {
            program,
            port,
            options: options.clone(),
            home: Home::create("memcached", options.clock_shim.as_deref())?,
        };
        server.restart()?;
        Ok(server)
    }

    /// The port. It stays the same after a restart.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// `127.0.0.1:PORT`
    pub fn address(&self) -> String {
        format!("{}:{}", self.options.host, self.port)
    }

    /// `memcached://127.0.0.1:PORT`, with the credentials of [`MemcachedOptions::user`];
    /// `memcacheds://` with [`MemcachedOptions::tls`].
    pub fn url(&self) -> String {
        let scheme = if self.options.tls.is_some() { "memcacheds" } else { "memcached" };
        let address = self.address();
        let Some((name, password)) = &self.options.user else {
            return format!("{scheme}://{address}");
        };

        let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
        let password = utf8_percent_encode(password, NON_ALPHANUMERIC);
        format!("{scheme}://{name}:{password}@{address}")
    }

    /// The directory with its files.
    pub fn directory(&self) -> &Path {
        self.home.path()
    }

    /// Kills the process if it is running, and starts a new, empty one on the same port.
    ///
    /// # Errors
    /// As [`MemcachedOptions::start`]. The server is not running then.
    pub fn restart(&self) -> Result<(), ServerError> {
        self.home.kill();
        self.options
            .write_users(self.directory())
            .map_err(|error| self.failed("write its file of users", error))?;

        // The server writes this file once it listens. Checking it needs no password, and another
        // server on the port cannot be mistaken for this one.
        let ready_file = self.directory().join("ready");
        let _ = fs::remove_file(&ready_file);

        let mut command = Command::new(&self.program);
        command.args(self.options.command_line(self.port, self.directory()));
        command.env("MEMCACHED_PORT_FILENAME", &ready_file);
        self.home.start(&self.name(), &mut command, START_TIMEOUT, || ready_file.exists())
    }

    /// Changes its wall clock. memcached reads this clock only when it starts, and then counts with
    /// a monotonic one.
    ///
    /// # Errors
    /// [`ServerError::NoClock`] without [`MemcachedOptions::clock_shim`], [`ServerError::Io`] if
    /// the clock cannot show this time.
    pub fn step_clock(&self, step: ClockStep) -> Result<(), ServerError> {
        self.home.with_clock(&self.name(), |clock| clock.step(step))
    }

    /// Sets its wall clock to a time. See [`step_clock`](Self::step_clock).
    ///
    /// # Errors
    /// As [`step_clock`](Self::step_clock).
    pub fn set_clock(&self, at: SystemTime) -> Result<(), ServerError> {
        self.home.with_clock(&self.name(), |clock| clock.set(at))
    }

    /// Sends `request` unchanged on a new connection without TLS. Reads until the reply ends with
    /// `end` or the server closes the connection, for up to 5 s. For example
    /// `talk("flush_all\r\n", "\r\n")`.
    ///
    /// # Errors
    /// [`ServerError::Io`] if there is no reply in time.
    pub fn talk(&self, request: &str, end: &str) -> Result<String, ServerError> {
        self.exchange(request, end).map_err(|error| self.failed("talk to it", error))
    }

    fn exchange(&self, request: &str, end: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.address())?;
        stream.set_read_timeout(Some(COMMAND_TIMEOUT))?;
        stream.write_all(request.as_bytes())?;

        let mut reply = Vec::new();
        let mut part = [0; 4096];
        while !reply.ends_with(end.as_bytes()) {
            match stream.read(&mut part)? {
                0 => break,
                read => reply.extend_from_slice(&part[..read]),
            }
        }

        Ok(String::from_utf8_lossy(&reply).into_owned())
    }
}

impl_process_control!(MemcachedServer, "memcached");
