//! Options to start an etcd ensemble.

use super::EtcdEnsemble;
use crate::{ServerError, TlsFiles, port};

/// Options to start an [`EtcdEnsemble`]; see [`EtcdEnsemble::options`].
#[derive(Debug, Clone)]
pub struct EtcdOptions {
    pub(super) tls: Option<TlsFiles>,
    pub(super) auth: bool,
    /// The prefixes of the keys that the user may access.
    pub(super) prefixes: Vec<String>,
    pub(super) args: Vec<String>,
}

impl Default for EtcdOptions {
    fn default() -> Self {
        let prefixes = ["redlock:", "#redlock:"].map(str::to_owned).to_vec();
        Self { tls: None, auth: false, prefixes, args: Vec::new() }
    }
}

impl EtcdOptions {
    /// Uses TLS for clients, but not among the members.
    #[must_use]
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.tls = Some(files);
        self
    }

    /// Requires a login: [`EtcdEnsemble::USER`] with a random password.
    #[must_use]
    pub fn auth(mut self) -> Self {
        self.auth = true;
        self
    }

    /// Sets the prefixes of the keys that the user may access, instead of the default prefix.
    #[must_use]
    pub fn prefixes<I: IntoIterator<Item: Into<String>>>(mut self, prefixes: I) -> Self {
        self.prefixes = prefixes.into_iter().map(Into::into).collect();
        self
    }

    /// Adds an option to the command line of every member, for example
    /// `.arg("--quota-backend-bytes", "16777216")`.
    #[must_use]
    pub fn arg(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.args([name.into(), value.into()])
    }

    /// Adds words to the command line of every member, for example `.args(["--unsafe-no-fsync"])`.
    #[must_use]
    pub fn args<I: IntoIterator<Item: Into<String>>>(mut self, args: I) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Starts an ensemble with this many members, and waits until it accepts requests.
    ///
    /// # Errors
    /// [`ServerError::NotInstalled`] if etcd is not installed. [`ServerError::NotStarted`], with
    /// the end of the log, if a member did not accept its configuration or found no majority.
    /// [`ServerError::Io`] otherwise.
    pub fn start(&self, members: usize) -> Result<EtcdEnsemble, ServerError> {
        port::retry_if_taken(None, || EtcdEnsemble::start_once(members, self))
    }
}
