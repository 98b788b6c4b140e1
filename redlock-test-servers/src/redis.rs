use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, SystemTime};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::clock::ClockStep;
use super::home::{Home, failed, impl_process_control};
use super::resp::Connection;
use super::{RedisOptions, Reply, ServerError, lock_user, port, program};

/// How long a server may take to get ready. It is long because the machine may be busy with other
/// tests.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// A Redis or Valkey server for a test. Dropping it kills the process and removes its directory.
pub struct RedisServer {
    program: PathBuf,
    pub(super) options: RedisOptions,
    /// Changes if this server takes the place of another one.
    pub(super) port: AtomicU16,
    pub(super) tls_port: Option<u16>,
    /// The password of the user in [`url`](Self::url).
    pub(super) password: String,
    pub(super) home: Home,
}

impl RedisServer {
    /// Starts a server on a free port of 127.0.0.1 without persistence, and waits until it accepts
    /// commands.
    ///
    /// # Errors
    /// As [`RedisOptions::start`].
    pub fn start() -> Result<Self, ServerError> {
        Self::options().start()
    }

    /// Options to start a server differently.
    pub fn options() -> RedisOptions {
        RedisOptions::new()
    }

    pub(super) fn start_once(options: &RedisOptions) -> Result<Self, ServerError> {
        let program = options.chosen_program()?;
        let port = match options.port {
            Some(port) => port,
            None => port::free_for("redis", &options.host)?,
        };
        let tls_port = match options.tls {
            Some(_) => Some(port::free_for("redis", &options.host)?),
            None => None,
        };
        let password = match &options.lock_password {
            Some(password) => password.clone(),
            None => lock_user::new_password().map_err(|error| failed("redis", "draw a password", error))?,
        };

        let server = Self {
            program,
            port: AtomicU16::new(port),
            tls_port,
            password,
            options: options.clone(),
            home: Home::create("redis", options.clock_shim.as_deref())?,
        };
        server.restart()?;
        Ok(server)
    }

    /// The port. It stays the same after a restart.
    pub fn port(&self) -> u16 {
        self.port.load(Ordering::SeqCst)
    }

    /// `127.0.0.1:PORT`
    pub fn address(&self) -> String {
        format!("{}:{}", self.options.host, self.port())
    }

    /// `redis://locker:PASSWORD@127.0.0.1:PORT`: an ACL user with the permissions that the library
    /// needs ([`RedisOptions::rights`]) and a random password.
    pub fn url(&self) -> String {
        format!("redis://{}{}", self.log_in(), self.address())
    }

    /// The TLS address, `127.0.0.1:PORT`, if there is one.
    pub(super) fn tls_address(&self) -> Option<String> {
        self.tls_port.map(|port| format!("{}:{port}", self.options.host))
    }

    /// `redis://127.0.0.1:PORT`: the default user, who may do everything, without a password unless
    /// one was set. [`command`](Self::command) uses this user.
    pub fn admin_url(&self) -> String {
        let address = self.address();
        let Some(password) = self.options.password() else { return format!("redis://{address}") };

        let password = utf8_percent_encode(password, NON_ALPHANUMERIC);
        format!("redis://:{password}@{address}")
    }

    /// As [`url`](Self::url), but `rediss://` with the TLS port. `None` without TLS.
    pub fn tls_url(&self) -> Option<String> {
        let host = &self.options.host;
        self.tls_port.map(|port| format!("rediss://{}{host}:{port}", self.log_in()))
    }

    fn log_in(&self) -> String {
        match &self.options.permissions {
            Some(_) => format!("{}:{}@", lock_user::NAME, self.password),
            None => String::new(),
        }
    }

    /// The directory with its files.
    pub fn directory(&self) -> &Path {
        self.home.path()
    }

    /// Kills the process if it is running, and starts a new one with the same port and files.
    ///
    /// # Errors
    /// As [`RedisOptions::start`]. The server is not running then.
    pub fn restart(&self) -> Result<(), ServerError> {
        self.home.kill();
        let configuration =
            self.configure().map_err(|error| self.failed("write its configuration", error))?;

        let mut command = Command::new(&self.program);
        command.arg(&configuration).args(self.options.command_line(self.port(), self.tls_port));

        // The log needs no password, and another server on the port cannot be mistaken for this
        // one.
        let ready = match self.options.sentinel {
            None => "Ready to accept connections",
            Some(_) => "+monitor master",
        };
        self.home.start(&self.name(), &mut command, START_TIMEOUT, || self.home.log().contains(ready))
    }

    /// Changes its wall clock immediately. Expiry and TIME use the new time from the next command
    /// on. The rate of the clock stays the same.
    ///
    /// # Errors
    /// [`ServerError::NoClock`] without [`RedisOptions::clock_shim`], [`ServerError::Io`] if the
    /// clock cannot show this time.
    pub fn step_clock(&self, step: ClockStep) -> Result<(), ServerError> {
        self.home.with_clock(&self.name(), |clock| clock.step(step))
    }

    /// Sets its wall clock to a time immediately. The rate of the clock stays the same.
    ///
    /// # Errors
    /// As [`step_clock`](Self::step_clock).
    pub fn set_clock(&self, at: SystemTime) -> Result<(), ServerError> {
        self.home.with_clock(&self.name(), |clock| clock.set(at))
    }

    /// Makes its wall clock run faster by this many millionths. With 80,000 it gains 80 ms a
    /// second, and with -80,000 it loses them. 0 restores the normal rate, and keeps the time that
    /// was gained.
    ///
    /// # Errors
    /// As [`step_clock`](Self::step_clock).
    pub fn slew_clock(&self, rate_ppm: i32) -> Result<(), ServerError> {
        self.home.with_clock(&self.name(), |clock| clock.slew(rate_ppm))
    }

    /// Sends one command on a new connection, and waits up to 5 s for the reply.
    ///
    /// # Errors
    /// [`ServerError::Refused`] if the server replies with an error, [`ServerError::Io`] if there
    /// is no reply in time.
    pub fn command(&self, command: &[&str]) -> Result<Reply, ServerError> {
        self.command_within(COMMAND_TIMEOUT, command)
    }

    /// As [`command`](Self::command), with another time limit for each wait.
    ///
    /// # Errors
    /// As [`command`](Self::command).
    pub fn command_within(&self, limit: Duration, command: &[&str]) -> Result<Reply, ServerError> {
        let name = command.first().copied().unwrap_or_default();
        let reply =
            self.call(limit, command).map_err(|error| self.failed(&format!("run `{name}`"), error))?;
        match reply {
            Reply::Error(message) => {
                Err(ServerError::Refused { server: self.name(), command: name.to_owned(), message })
            }
            reply => Ok(reply),
        }
    }

    /// The keys of locks that are held. Keys of the library itself, such as counters, are left out.
    ///
    /// # Errors
    /// As [`command`](Self::command).
    pub fn lock_keys(&self) -> Result<Vec<String>, ServerError> {
        let mut keys = self.keys()?;
        // A lock whose key would begin with the reserved prefix is stored under `#redlock:esc:`.
        keys.retain(|key| !key.starts_with("#redlock:") || key.starts_with("#redlock:esc:"));
        Ok(keys)
    }

    /// The names of all keys, sorted.
    ///
    /// # Errors
    /// As [`command`](Self::command).
    pub fn keys(&self) -> Result<Vec<String>, ServerError> {
        let mut keys = self.command(&["KEYS", "*"])?.texts();
        keys.sort_unstable();
        Ok(keys)
    }

    fn call(&self, limit: Duration, command: &[&str]) -> io::Result<Reply> {
        let mut connection = Connection::open(&self.address(), limit)?;
        if let Some(password) = self.options.password()
            && let error @ Reply::Error(_) = connection.call(&["AUTH", password])?
        {
            return Ok(error);
        }
        connection.call(command)
    }

    /// Writes the configuration file, and returns its path. A sentinel changes its file, so an
    /// existing one is kept.
    fn configure(&self) -> io::Result<PathBuf> {
        if let Some(text) = &self.options.sentinel {
            let path = self.directory().join(RedisOptions::SENTINEL_FILE);
            if !path.exists() {
                fs::write(&path, text)?;
            }
            return Ok(path);
        }

        let path = self.directory().join("redis.conf");
        let mut text = String::new();
        if self.options.is_cluster_member() && program::protects_cluster_bus(&self.program)? {
            text += "cluster-bus-port-protected-mode no\n";
        }
        if let Some(permissions) = &self.options.permissions {
            text += &lock_user::directive(permissions, &self.password);
        }
        fs::write(&path, text)?;
        Ok(path)
    }
}

impl_process_control!(RedisServer, "redis");
