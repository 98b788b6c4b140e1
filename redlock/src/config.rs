//! Configuration from a TOML file, from environment variables, or through serde.
//!
//! ```
//! use std::path::Path;
//! use redlock::config::Config;
//!
//! let origin = Path::new("lock.toml");
//! let config = Config::from_toml_str("[lock.redlock]\nnodes = ['redis://10.0.0.1']", origin)?;
//! // `config.into_builder()?.build().await?` connects.
//!
//! let error = Config::from_toml_str("[lock.redis]\nexpiration = '3 parsecs'", origin).unwrap_err();
//! assert_eq!(
//!     error.to_string(),
//!     "lock.toml:2: [lock.redis] expiration = \"3 parsecs\": \
//!      expected a duration such as \"3s\" or \"500ms\" (units ns, us, ms, s, m, h, d)",
//! );
//! # Ok::<(), redlock::config::ConfigError>(())
//! ```
//!
//! # Details of the syntax
//! * The case of a key, and any `_` or `-` in it, are ignored: `trust_aof` and `TRUST-AOF` both
//!   mean `trustAof`. The same goes for the tables below `[lock]`. Two spellings of one key are an
//!   error.
//! * The units of a duration are ns, us (or µs), ms, s, m, h and d. `"30S"` and `"1 hour 30 min"`
//!   work too. `M` is rejected, because it could mean months.
//! * Whitespace around an address, number or keyword is ignored. Passwords, prefixes and lock names
//!   are used exactly as given.
//! * An empty string means "not set" for users, passwords, TLS files and `masterName`.
//! * The file and each file that it names may be at most 4 MiB.
//! * Some settings that *due* accepts silently are errors here: a duration that does not parse, a
//!   certificate without its key, a pause of zero.
//! * `host:port` does not inherit the database of the first URL, so such a list is refused.
//! * `REDLOCK_NODES` may be in quotes, in brackets as Helm prints a list, or a JSON array.
//! * A list of nodes may end with one comma. Any other empty item is an error, because it may be a
//!   node whose variable is not set.
//! * After an `etcd://` or `zookeeper://` URL in `REDLOCK_NODES`, a part without a scheme is
//!   another member of that ensemble.
//! * `REDLOCK_MAX_EXPIRATION` lowers a longer `expiration` to its value.
//! * `REDLOCK_TRUST_AOF` is `true`, `yes`, `on` or `1`, or their opposites. Stores other than Redis
//!   ignore it.
//! * `REDLOCK_USERNAME` needs a password, and URLs without a login.
//! * An empty variable is an error, except for `REDLOCK_USERNAME`, `REDLOCK_PASSWORD_FILE` and
//!   `REDLOCK_CA_FILE`. The first two are ignored with a warning if they do not apply.
//! * A variable that is not read, such as `REDLOCK_TTL`, causes a warning, unless it is
//!   [compared with the settings](#variables-that-are-not-read).
//! * A host that looks like a port, as in `HOST:7001,7002`, or like the `null` of a template causes
//!   a warning. So does a prefix that ends with a separator. These do not stop a strict client.
//! * A server without TLS must reply in plain text before it gets its password. That applies to
//!   every store and to sentinels. An address is checked again only after it has refused a
//!   connection, so a running client may send the password to a port that has turned to TLS.
//! * A program that names the file itself can pass a password from elsewhere with a [`Reader`].
//!   So can one that has [`Config`] as a field of its own settings.
//! * [`Config`] cannot be serialized, because it holds secrets. Errors never show a password.
//! * A store whose cargo feature is not enabled is an error.
//!
//! # Details of the keys
//! * `prefix`: the prefix `a` with the name `b:c` gives the same key as `a:b` with the name `c`.
//! * `acquireInterval`: a waiter that polls can need about 50 attempts if another process keeps the
//!   lock busy.
//! * `takeoverDelay`: together with `expiration`, it can last 365 days, 30 days on memcached, and
//!   on ZooKeeper as long as a session allows.
//! * `caFile`: a server whose own certificate is in the file is trusted under any name, until the
//!   certificate expires. Certificates must be X.509 version 3. ZooKeeper always verifies issuer
//!   and name. For a `zookeepers://` URL, the file comes from `REDLOCK_CA_FILE` or the builder's
//!   `tls`.
//! * `allowEviction`: a full server also evicts the restart guard's marker, which causes
//!   quarantines unless the guard is off.
//! * The keys for logins and TLS in `[lock.redlock]` are an error if no node is Redis. So are the
//!   keys for TLS, if another store has a password and no TLS.
//! * While `REDLOCK_CA_FILE` is set, a node without TLS is an error, even with `Locks::from_toml`.
//!   Directories and Unix sockets are exempt.
//!
//! # Damaged values
//! A client with one of these values does not start. The command exits with 78, or with 64 for a
//! name. Correcting the value moves the locks, so first stop every client that has it.
//!
//! | setting | refused |
//! |---|---|
//! | a prefix, a directory, or a name in `redlock run` and `elect` | A line break, surrounding white space or quotes, `${`, `$(`, `{{ }}` or `%NAME%` |
//! | a prefix or a directory | Also a segment `$NAME`, a character that is invisible or only resembles ASCII, and the values `null`, `undefined`, `none` and `nil` |
//! | a directory | Also a leading `~`, and a relative path |
//! | a name in `redlock run` and `elect` | Also full-width characters in a name that is otherwise ASCII, and a path that begins with `./` or `../` and leads to a program or to nothing, because another spelling would be another lock |
//!
//! A character resembles ASCII if the Unicode normalisation NFKC turns it into ASCII, as it does
//! with full-width letters and digits. Typographic quotes and dashes count too. In text that has
//! another script, only those quotes and dashes count, with unusual spaces, invisible characters, and
//! full-width letters, digits and separators such as `：`. Its commas and joiners are accepted, and in
//! a folder also full-width letters and digits.
//!
//! If a directory really has such a name, reach it through a symbolic link. `run` and `elect` accept
//! the path of any existing file that is no program. The library, `status`, `observe`, `revoke` and
//! `reset` accept every name.
//!
//! # Variables that are not read
//! Reading these variables would move the locks of running clients. A script or a program may apply
//! them itself, so they are an error only if the client lacks the setting that they state.
//!
//! | `REDLOCK_` followed by | is refused | by |
//! |---|---|---|
//! | `PREFIX`, `DB`, `DIRECTORY`, `ADDRS`, `MASTER_NAME`, `TAKEOVER_DELAY`, `MAX_TTL` | if it differs from the setting in effect | the command, [`Config::from_env`] and a [`Reader`] |
//! | `TLS` | if it is true, and a server has no TLS | the same |
//! | `CERT_FILE`, `KEY_FILE` | if a server gets no client certificate | every client with a [`Config`] |
//!
//! An empty value counts as unset, except for `PREFIX`. Directories and Unix sockets need no TLS.
//! [`Config::from_env`] refuses the first two rows whatever their value if no variable names the nodes.
//!
//! The rest of this page is `docs/configuration.md`.
//!
// The first definition of a link wins. The later ones are for builds without that store.
#![cfg_attr(feature = "file", doc = "[choosing]: crate::backend::file")]
#![cfg_attr(feature = "redis", doc = "[planned failover]: crate::backend::redis::RedisConfig::sentinel")]
//! [clients differ]: ../struct.LocksBuilder.html#method.max_ttl
//! [endings]: crate::Lock::takeover_delay
//! [choosing]: crate::backend
//! [planned failover]: crate::backend
//! [persistence]: ../struct.LocksBuilder.html#method.trust_aof
//! [store tables]: crate::manual::store_tables
#![doc = include_str!(concat!(env!("OUT_DIR"), "/configuration.md"))]

#[cfg(feature = "_server")]
mod access;
#[cfg(feature = "serde")]
mod deserialize;
mod document;
#[cfg(any(feature = "redis", feature = "memcached"))]
mod due;
mod duration;
mod environment;
#[cfg(feature = "etcd")]
mod etcd;
#[cfg(feature = "file")]
mod file;
#[cfg(feature = "memcached")]
mod memcache;
#[cfg(feature = "_server")]
mod node_list;
mod reader;
#[cfg(feature = "redis")]
mod redis;
#[cfg(any(feature = "zookeeper", feature = "memcached", feature = "etcd"))]
mod servers;
mod start;
mod store;
mod timing;
#[cfg(feature = "_server")]
mod tls;
mod unknown;
#[cfg(feature = "redis")]
mod unused;
mod value;
#[cfg(feature = "zookeeper")]
mod zookeeper;

use std::path::Path;

pub use crate::api::error::config::{ConfigError, ConfigErrorKind};
use document::{Document, Table, is_same_name};
pub use duration::{InvalidDuration, parse_duration};
pub use reader::Reader;
use store::Backend;
use value::Item;

use crate::api::builder::NodeConfig;
use crate::api::variables::Variable;
use crate::engine::settings::Settings;

/// A configuration that was read and checked: where the locks are stored, and how they are
/// acquired.
///
/// Nothing is connected yet. `Debug` does not show passwords.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    pub(crate) nodes: Vec<NodeConfig>,
    pub(crate) settings: Settings,
    /// `None` means a majority.
    quorum: Option<usize>,
    start_without_quorum: bool,
    /// The variables that are not read, but must agree with the client's final settings.
    variables: Vec<Variable>,
}

impl Config {
    /// Reads a file of at most 4 MiB. Blocks the thread meanwhile.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, or violates the rules of this [module](self).
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        Reader::new().read_file(path.as_ref())
    }

    /// Reads the text of a file. `origin` is the path of that file, which need not exist. It
    /// appears in error messages, and the relative paths of password and TLS files start in its folder. Blocks the
    /// thread while it checks the TLS files.
    ///
    /// # Errors
    /// [`ConfigError`] if the text violates the rules of this [module](self).
    pub fn from_toml_str(text: &str, origin: &Path) -> Result<Self, ConfigError> {
        Reader::new().toml_str(text, origin)
    }

    /// Reads a list of nodes in the format of `REDLOCK_NODES`. `origin` says where the list comes
    /// from, for example the name of an option. It appears in error messages; the URLs do not.
    ///
    /// # Errors
    /// [`ConfigError`] if the list violates the rules of this [module](self).
    pub fn from_nodes(list: &str, origin: &str) -> Result<Self, ConfigError> {
        environment::from_nodes(list, origin, None)
    }

    /// Reads the configuration that `REDLOCK_CONFIG` or `REDLOCK_NODES` specifies; `None` if
    /// neither is set. Blocks the thread if it reads a file.
    ///
    /// # Errors
    /// [`ConfigError`] if both are set, if one is empty, or if the configuration violates the rules
    /// of this [module](self).
    pub fn from_env() -> Result<Option<Self>, ConfigError> {
        Reader::new().env()
    }
}

/// Validates the value of `[lock]`. Relative paths in it start in `folder`.
fn from_document(document: &Document<'_>, lock: Option<Item>, folder: &Path) -> Result<Config, ConfigError> {
    let Some(lock) = lock else {
        let problem = format!("there is no table [lock]; expected one of {}", unknown::tables());
        return Err(document.error(ConfigErrorKind::NoBackend, problem));
    };
    let lock = Table::lock(document, &lock)?;
    let (backend, table) = choose(&lock, tables(&lock)?)?;

    let settings = timing::read(&table, backend)?;
    let nodes = store::read(&table, backend, folder)?;
    store::require_prefix(&table, backend)?;
    let quorum = store::read_quorum(&table, &nodes)?;
    let start_without_quorum = table.boolean("startWithoutQuorum")?.unwrap_or(false);
    Ok(Config { nodes, settings, quorum, start_without_quorum, variables: Vec::new() })
}

/// The sub-tables of `[lock]`. Fails if a key is unknown or repeated.
fn tables<'t>(lock: &'t Table<'_>) -> Result<Vec<(Backend, Table<'t>)>, ConfigError> {
    let mut tables = Vec::new();
    for entry in lock.entries() {
        match Backend::from_name(entry.key) {
            Some(_) if !entry.is_set() => {}
            Some(backend) => {
                let table = entry.table()?;
                unknown::refuse_keys(&table, backend)?;
                table.refuse_repeated_keys()?;
                tables.push((backend, table));
            }
            None if is_same_name(entry.key, "default") => {}
            None if entry.is_table() => return Err(unknown::table(&entry)),
            None => return Err(unknown::key(&entry, &["default"])),
        }
    }

    lock.refuse_repeated_keys()?;
    Ok(tables)
}

/// Selects the table that `default` names, or the only one.
fn choose<'t>(
    lock: &Table<'_>,
    mut tables: Vec<(Backend, Table<'t>)>,
) -> Result<(Backend, Table<'t>), ConfigError> {
    let names: Vec<_> = tables.iter().map(|(backend, _)| format!("[lock.{}]", backend.name())).collect();

    if let Some(entry) = lock.get("default") {
        let name = entry.text()?;
        if let Some(chosen) = tables.into_iter().find(|(backend, _)| is_same_name(backend.name(), name)) {
            return Ok(chosen);
        }

        return Err(entry.invalid(describe_missing_table(name, &names)));
    }

    let Some((backend, table)) = tables.pop() else {
        return Err(lock.error(
            ConfigErrorKind::NoBackend,
            format!("there is no backend table; expected one of {}", unknown::tables()),
        ));
    };
    if !tables.is_empty() {
        return Err(lock.error(
            ConfigErrorKind::SeveralBackends,
            format!("there are {}; pick one with default = \"{}\"", names.join(" and "), backend.name()),
        ));
    }

    Ok((backend, table))
}

/// The message for a `default` that names none of the `present` tables.
fn describe_missing_table(name: &str, present: &[String]) -> String {
    if Backend::from_name(name).is_none() {
        return format!("there is no such table; expected one of {}", unknown::tables());
    }
    if present.is_empty() {
        return format!("there is no table [lock.{name}]");
    }

    format!("there is no table [lock.{name}], only {}", present.join(", "))
}

#[cfg(test)]
#[cfg(feature = "redis")]
mod tests;
