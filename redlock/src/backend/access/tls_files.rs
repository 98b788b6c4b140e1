//! The TLS certificate and key files, for all stores.

use std::path::{Path, PathBuf};

/// The PEM files for TLS. Without any of them, the server is verified against the platform's root
/// certificates, and the client does not present a certificate.
///
/// The files are read for each new connection, so they can be replaced while the program runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsFiles {
    /// Certificates of the authorities that may have signed the server's certificate. `None` uses
    /// the platform's roots.
    pub ca: Option<PathBuf>,
    /// The client's certificate, with its chain. Needs `key`.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`.
    pub key: Option<PathBuf>,
}

impl TlsFiles {
    /// Uses the platform's root certificates, without a client certificate.
    pub fn platform() -> Self {
        Self::default()
    }

    /// Trusts the authorities in this file, and no others. A server whose own certificate is in the
    /// file is trusted too, under any name (except for ZooKeeper).
    #[must_use]
    pub fn ca(self, path: impl Into<PathBuf>) -> Self {
        Self { ca: Some(path.into()), ..self }
    }

    /// Presents this certificate to the server.
    #[must_use]
    pub fn cert(self, path: impl Into<PathBuf>) -> Self {
        Self { cert: Some(path.into()), ..self }
    }

    /// Sets the private key of the client's certificate.
    #[must_use]
    pub fn key(self, path: impl Into<PathBuf>) -> Self {
        Self { key: Some(path.into()), ..self }
    }

    pub(crate) fn paths(&self) -> [Option<&Path>; 3] {
        [self.ca.as_deref(), self.cert.as_deref(), self.key.as_deref()]
    }

    /// Checks that the certificate and key are set together. If only one is set, returns the names
    /// of the given and the missing one.
    pub(crate) fn incomplete(&self) -> Option<(&'static str, &'static str)> {
        match (&self.cert, &self.key) {
            (Some(_), None) => Some(("certificate", "key")),
            (None, Some(_)) => Some(("key", "certificate")),
            _ => None,
        }
    }
}

/// The TLS options that differ between kinds of servers.
#[derive(Default)]
pub(crate) struct TlsProfile {
    /// The application protocol to negotiate.
    pub(crate) alpn: Option<&'static str>,
    pub(crate) no_resumption: bool,
    /// Host names that are accepted for every server that is reached by its IP address.
    pub(crate) aliases: Vec<String>,
}

/// The reason why TLS files are unusable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsProblem {
    /// A file is unreadable, or lacks the expected content.
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, expected: &'static str, reason: String },
    /// The client's certificate comes without its key, or the other way round.
    #[error("the client's {given} is given without its {missing}")]
    Incomplete { given: &'static str, missing: &'static str },
    /// A TLS configuration cannot be built from the certificates, the key and the platform's
    /// settings.
    #[error("{reason}")]
    Unusable { reason: String },
    /// TLS is configured, but no cargo feature for it is on.
    #[error("TLS is not built in")]
    NotBuilt,
}
