use std::fmt;
use std::path::PathBuf;

use super::{RedisServer, ServerError, lock_user, port, program};

/// The certificates of a server with TLS, as PEM files.
#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// The certificate of the server.
    pub certificate: PathBuf,
    /// The private key of the server.
    pub key: PathBuf,
    /// The authority that signs the certificates of clients, and usually that of the server.
    pub authority: PathBuf,
    /// Whether clients must present a certificate (mTLS).
    pub verify_clients: bool,
}

/// Options to start a [`RedisServer`]; see [`RedisServer::options`].
#[derive(Clone)]
pub struct RedisOptions {
    program: Option<PathBuf>,
    pub(super) host: String,
    pub(super) port: Option<u16>,
    persistent: bool,
    pub(super) tls: Option<TlsFiles>,
    /// The configuration of a sentinel. If it is set, a sentinel is started instead of a server.
    pub(super) sentinel: Option<String>,
    pub(super) clock_shim: Option<PathBuf>,
    pub(super) permissions: Option<String>,
    has_custom_permissions: bool,
    /// The password of the user with these permissions. A random one by default.
    pub(super) lock_password: Option<String>,
    args: Vec<String>,
}

impl RedisOptions {
    /// Runs this program, for example another version of Redis or Valkey.
    #[must_use]
    pub fn program(mut self, program: impl Into<PathBuf>) -> Self {
        self.program = Some(program.into());
        self
    }

    /// Adds a configuration directive with one value, for example
    /// `.arg("--requirepass", "secret")`.
    #[must_use]
    pub fn arg(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.args([name.into(), value.into()])
    }

    /// Adds arguments to the command line, for directives with several values:
    /// `.args(["--replicaof", "127.0.0.1", "7001"])`.
    #[must_use]
    pub fn args<I: IntoIterator<Item: Into<String>>>(mut self, args: I) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Writes every change to disk before it replies (`appendonly yes`, `appendfsync always`). The
    /// default [`rights`](Self::rights) then include those that `trust_aof` needs.
    #[must_use]
    pub fn persistent(mut self) -> Self {
        self.persistent = true;
        if !self.has_custom_permissions {
            self.permissions = Some(lock_user::documented_permissions(true));
        }
        self
    }

    /// Listens on this port instead of a free one.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Listens on this IPv4 address instead of 127.0.0.1. On Linux, any address in 127.0.0.0/8
    /// works.
    #[must_use]
    pub fn bind(mut self, host: impl Into<String>) -> Self {
        self.host = host.into();
        self
    }

    /// Also listens with TLS, on another free port: [`RedisServer::tls_url`].
    #[must_use]
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.tls = Some(files);
        self
    }

    /// Gives the server its own wall clock. It starts with the machine's time, survives restarts,
    /// and is changed by [`RedisServer::step_clock`], [`RedisServer::set_clock`] and
    /// [`RedisServer::slew_clock`]. Linux only.
    ///
    /// `shim` is the library that implements it by `LD_PRELOAD`. The tests of this project compile
    /// it from `tests/kit/clock_shim`. Its path must not contain a space or a colon. Starting the
    /// server fails if the library is not loaded.
    #[must_use]
    pub fn clock_shim(mut self, shim: impl Into<PathBuf>) -> Self {
        self.clock_shim = Some(shim.into());
        self
    }

    /// Sets the permissions of the user in [`RedisServer::url`], in the syntax of `ACL SETUSER`. By
    /// default they are those that a node with the restart guard needs in database 0 with the
    /// default prefix, and `+scan`. `RedisConfig::acl_rule` returns the permissions for other
    /// configurations.
    #[must_use]
    pub fn rights(mut self, rule: impl Into<String>) -> Self {
        self.permissions = Some(rule.into());
        self.has_custom_permissions = true;
        self
    }

    /// Starts a server, and waits until it accepts commands.
    ///
    /// # Errors
    /// [`ServerError::NotInstalled`] if Redis is not installed. [`ServerError::NotStarted`], with
    /// the end of the server's log, if it did not accept its configuration or the port.
    /// [`ServerError::Io`] otherwise.
    pub fn start(&self) -> Result<RedisServer, ServerError> {
        port::retry_if_taken(self.port, || RedisServer::start_once(self))
    }

    pub(super) fn new() -> Self {
        let host = "127.0.0.1".to_owned();
        Self {
            program: None,
            host,
            port: None,
            persistent: false,
            tls: None,
            sentinel: None,
            clock_shim: None,
            permissions: Some(lock_user::documented_permissions(false)),
            has_custom_permissions: false,
            lock_password: None,
            args: Vec::new(),
        }
    }

    /// Options for a sentinel with this configuration, for servers with the options `of`. The
    /// sentinel changes its configuration while it runs.
    pub(super) fn sentinel(configuration: String, of: &Self) -> Self {
        let program = of.program.clone();
        let tls = of.tls.clone();
        Self { program, sentinel: Some(configuration), tls, permissions: None, ..Self::new() }
    }

    pub(super) fn chosen_program(&self) -> Result<PathBuf, ServerError> {
        self.program.clone().map_or_else(program::redis, Ok)
    }

    /// The file name of a sentinel's configuration.
    pub(super) const SENTINEL_FILE: &'static str = "sentinel.conf";

    /// The arguments for the server, with its ports. Those of the user come last, and take
    /// precedence.
    pub(super) fn command_line(&self, port: u16, tls_port: Option<u16>) -> Vec<String> {
        let Self { host, persistent, tls, sentinel, args, .. } = self;
        let port = port.to_string();
        let fixed = ["--port", &port, "--bind", host, "--daemonize", "no", "--protected-mode", "no"];
        let kind: &[&str] = match (sentinel, persistent) {
            (Some(_), _) => &[],
            (None, true) => &["--save", "", "--appendonly", "yes", "--appendfsync", "always"],
            (None, false) => &["--save", "", "--appendonly", "no"],
        };

        let mut line: Vec<String> = fixed.iter().chain(kind).map(|&word| word.to_owned()).collect();
        if sentinel.is_some() {
            line.insert(0, "--sentinel".to_owned());
        }

        if let Some(files) = tls
            && let Some(tls_port) = tls_port
        {
            let verify = if files.verify_clients { "yes" } else { "no" };
            line.extend(["--tls-port".to_owned(), tls_port.to_string()]);
            line.extend(["--tls-cert-file".to_owned(), files.certificate.display().to_string()]);
            line.extend(["--tls-key-file".to_owned(), files.key.display().to_string()]);
            line.extend(["--tls-ca-cert-file".to_owned(), files.authority.display().to_string()]);
            line.extend(["--tls-auth-clients".to_owned(), verify.to_owned()]);
        }

        line.extend(args.iter().cloned());
        line
    }

    pub(super) fn password(&self) -> Option<&str> {
        self.value_of("--requirepass")
    }

    pub(super) fn is_cluster_member(&self) -> bool {
        self.value_of("--cluster-enabled") == Some("yes")
    }

    fn value_of(&self, name: &str) -> Option<&str> {
        let at = self.args.iter().rposition(|word| word == name)?;
        self.args.get(at + 1).map(String::as_str)
    }
}

impl fmt::Debug for RedisOptions {
    /// Omits the command line, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { program, host, port, persistent, tls, clock_shim, permissions, .. } = self;
        f.debug_struct("RedisOptions")
            .field("program", program)
            .field("host", host)
            .field("port", port)
            .field("persistent", persistent)
            .field("tls", tls)
            .field("clock_shim", clock_shim)
            .field("rights", permissions)
            .finish_non_exhaustive()
    }
}
