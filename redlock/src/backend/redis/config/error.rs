//! Errors in the configuration of a Redis node.

use std::path::PathBuf;

use super::RedisConfig;
use crate::backend::common::endpoint::MAX_LISTED;
use crate::id::debug_as_message;

/// Why a [`RedisConfig`] cannot be used.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RedisConfigError {
    /// The text is not a URL.
    #[error(
        "not a Redis URL: {reason}; expected redis://[user[:password]@]host[:port][/db], with characters like / # @ percent-encoded in user and password, and an IPv6 host in brackets"
    )]
    Malformed {
        /// The parser's error, without any part of the URL.
        reason: String,
    },
    /// The URL has an unsupported scheme.
    #[error(
        "its scheme is not redis:// or rediss://. For etcd, write etcd://A,B,C in place of http://, or etcds:// in \
         place of https://. The other stores have zookeeper://, memcached:// and file://"
    )]
    Scheme,
    /// The Unix socket's URL has a host, lacks a path or has an unknown option, or TLS is enabled
    /// for the socket.
    #[error("expected a Unix socket as unix://[user[:password]@]/absolute/path[?db=N], without TLS")]
    UnixSocket,
    /// There is no host.
    #[error(
        "the host of the Redis server is missing; expected redis://host:port, with an IPv6 host in brackets"
    )]
    MissingHost,
    /// The path is not a database number.
    #[error(
        "what follows the host in a Redis URL must be the number of a database, as in redis://host:6379/2"
    )]
    Database,
    /// The user or password cannot be decoded.
    #[error("the {part} in the Redis URL is not percent-encoded UTF-8")]
    Encoding {
        /// `user` or `password`.
        part: &'static str,
    },
    /// The URL has extra text after the database.
    #[error(
        "a Redis URL takes no {part}; remove it. Write rediss:// for TLS, and /2 for database 2. Certificates \
         are always verified: name a private authority or a self-signed certificate in caFile (REDLOCK_CA_FILE)"
    )]
    Trailing {
        /// `query (?)` or `fragment (#)`.
        part: &'static str,
    },
    /// The address of a Cluster member or sentinel is invalid.
    #[error(
        "address {number} of the {of} is not host:port; an IPv6 address is in brackets as in [::1]:6379, \
         and user and password do not belong in it"
    )]
    Address {
        /// The position of the address in the list, starting at 1.
        number: usize,
        /// `sentinels` or `Cluster members`.
        of: &'static str,
    },
    /// There is no address of a Cluster member or sentinel.
    #[error("there are no addresses of {of}; expected at least one host:port")]
    NoAddresses {
        /// `sentinels` or `Cluster members`.
        of: &'static str,
    },
    /// A Cluster member or a sentinel is given twice.
    #[error("{address} appears twice in the addresses of the {of}; name every server once")]
    DuplicateAddress {
        /// The address.
        address: String,
        /// `sentinels` or `Cluster members`.
        of: &'static str,
    },
    /// The list has more than 1,000 addresses.
    #[error("more than {MAX_LISTED} {of} are listed; a few are enough")]
    #[non_exhaustive]
    TooManyAddresses {
        /// `sentinels` or `Cluster members`.
        of: &'static str,
    },
    /// The name is not a valid Sentinel master name.
    #[error(
        "the name of the master is empty, is a URL, or has an invisible character; expected the name in the \
         sentinels' own configuration (`sentinel monitor NAME ...`)"
    )]
    MasterName,
    /// A Sentinel user or password was set, but there are no sentinels.
    #[error(
        "a user or password for sentinels is given, but no sentinels are configured; see \
         RedisConfig::sentinel"
    )]
    NoSentinels,
    /// A database other than 0 was set for a Cluster.
    #[error("database {db} is configured, but a Redis Cluster has only database 0")]
    ClusterDatabase {
        /// The database.
        db: u32,
    },
    /// A Cluster cannot keep a restart marker, since every master would need one.
    #[error(
        "the restart guard is configured, but a Redis Cluster does not support it; use independent \
         masters, or a master behind Sentinel"
    )]
    ClusterGuard,
    /// A Cluster is given where one master is expected, or the other way round.
    #[error("expected the configuration of {expected}")]
    Topology {
        /// The expected topology, and the type to use for the one that was given.
        expected: &'static str,
    },
    /// The prefix is longer than [`RedisConfig::MAX_PREFIX`].
    #[error("the prefix has {len} bytes; at most {} are allowed", RedisConfig::MAX_PREFIX)]
    PrefixTooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// The connect timeout is zero.
    #[error("the connect timeout is zero; no connection could ever be made (2 s is the default)")]
    ZeroConnectTimeout,
    /// TLS was requested, but this build does not support it.
    #[error(
        "TLS is configured, but this program was built without the cargo feature `tls` of redlock-quorum"
    )]
    TlsNotBuilt,
    /// A TLS file cannot be used.
    #[error("{path}: {reason}; expected {expected} in PEM form", path = .path.display())]
    TlsFile {
        /// The file.
        path: PathBuf,
        /// The expected content.
        expected: &'static str,
        /// The reason.
        reason: String,
    },
    /// The client's certificate comes without its key, or the other way round.
    #[error("the client's {given} is given without its {missing}; mutual TLS needs both")]
    TlsIncomplete {
        /// The part that is set.
        given: &'static str,
        /// The part that is missing.
        missing: &'static str,
    },
    /// TLS cannot be set up with these certificates and this key on this platform.
    #[error("TLS cannot be set up: {reason}")]
    Tls {
        /// The reason.
        reason: String,
    },
    /// The text is an address in the format of another client.
    #[error("this is {format}, not a URL; write {url}{}", password_hint(url))]
    ForeignFormat {
        /// The name of that format.
        format: &'static str,
        /// The equivalent URL, with `PASSWORD` in place of the password.
        url: String,
    },
}

debug_as_message!(RedisConfigError);

/// The command refuses a password in `--nodes`, so a suggested URL with one needs an alternative.
fn password_hint(url: &str) -> &'static str {
    if !url.contains("PASSWORD@") {
        return "";
    }

    " (in --nodes, leave the password out, and pass --password-file)"
}

crate::backend::common::tls_files::impl_from_tls_problem!(RedisConfigError);
