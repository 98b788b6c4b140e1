//! Errors in the settings of a store.

use std::path::PathBuf;

use super::endpoint::MAX_LISTED;
use crate::backend::access::tls_files::TlsProblem;
use crate::id::debug_as_message;

/// Why the settings of a store cannot be used. It never contains a secret, or a URL that may have one.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreConfigError {
    /// The text is not a URL of this store.
    #[error("not {store} URL: {reason}; expected {expected}")]
    #[non_exhaustive]
    Url {
        /// The store with its article, such as `an etcd`.
        store: &'static str,
        /// The mistake.
        reason: String,
        /// The form of the store's URLs.
        expected: &'static str,
    },
    /// A list of addresses is empty.
    #[error("there are no addresses of {of}; expected at least one host:port")]
    #[non_exhaustive]
    NoAddresses {
        /// The kind of servers, such as `sentinels`.
        of: &'static str,
    },
    /// A list has more than 1,000 addresses.
    #[error("more than {MAX_LISTED} {of} are listed; a few are enough")]
    #[non_exhaustive]
    TooManyAddresses {
        /// The kind of servers.
        of: &'static str,
    },
    /// An address in a list is invalid, or repeats an earlier one.
    #[error("address {number} of the {of}: {reason}")]
    #[non_exhaustive]
    Address {
        /// Its position in the list, starting at 1.
        number: usize,
        /// The kind of servers.
        of: &'static str,
        /// The mistake, and what is expected.
        reason: String,
    },
    /// A setting is invalid, or does not fit the others.
    #[error("{problem}")]
    #[non_exhaustive]
    Setting {
        /// Its key in a configuration file, such as `prefix`.
        key: &'static str,
        /// The mistake, and what is expected.
        problem: String,
    },
    /// TLS was requested, but this build does not support it.
    #[error(
        "TLS is configured, but this program was built without the cargo feature `tls` of redlock-quorum"
    )]
    TlsNotBuilt,
    /// A TLS file cannot be used.
    #[error("{path}: {reason}; expected {expected} in PEM form", path = .path.display())]
    #[non_exhaustive]
    TlsFile {
        /// The file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
        /// The problem.
        reason: String,
    },
    /// The client's certificate comes without its key, or the other way round.
    #[error("the client's {given} is given without its {missing}; mutual TLS needs both")]
    #[non_exhaustive]
    TlsIncomplete {
        /// The part that is set.
        given: &'static str,
        /// The part that is missing.
        missing: &'static str,
    },
    /// The certificates, the key, the host and the platform do not fit together.
    #[error("TLS cannot be set up: {reason}")]
    #[non_exhaustive]
    Tls {
        /// The cause of the failure.
        reason: String,
    },
}

debug_as_message!(StoreConfigError);

impl StoreConfigError {
    pub(crate) fn setting(key: &'static str, problem: impl Into<String>) -> Self {
        Self::Setting { key, problem: problem.into() }
    }

    /// Fails if a prefix or a path has more than `max` bytes.
    pub(crate) fn check_length(key: &'static str, text: &str, max: usize) -> Result<(), Self> {
        if text.len() <= max {
            return Ok(());
        }
        Err(Self::setting(key, format!("the {key} has {} bytes; at most {max} are allowed", text.len())))
    }
}

impl From<TlsProblem> for StoreConfigError {
    fn from(problem: TlsProblem) -> Self {
        match problem {
            TlsProblem::File { path, expected, reason } => Self::TlsFile { path, expected, reason },
            TlsProblem::Incomplete { given, missing } => Self::TlsIncomplete { given, missing },
            TlsProblem::Unusable { reason } => Self::Tls { reason },
            TlsProblem::NotBuilt => Self::TlsNotBuilt,
        }
    }
}
