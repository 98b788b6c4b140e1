//! Reads the nodes of `[lock.redlock]`. They must be different servers, because each has a vote.

use crate::Quorum;
use crate::api::builder::{NodeConfig, backend_of};
use crate::backend::access::login::Password;
use crate::backend::redis::RedisConfig;
use crate::backend::settings::typos;
use crate::config::document::Table;
use crate::config::{ConfigError, ConfigErrorKind};

/// The expected format of an address, for error messages.
pub(super) const ADDRESS_EXPECTED: &str =
    "expected host:port, where an IPv6 address is in brackets as in \"[::1]:6379\"";

/// `common` contains the settings that the table has for all Redis nodes.
pub(super) fn read(table: &Table<'_>, common: &RedisConfig) -> Result<Vec<NodeConfig>, ConfigError> {
    let Some(entry) = table.get("nodes") else {
        let problem = "there are no nodes; expected nodes = [\"redis://host:port\", ...] (five nodes \
                       tolerate two failures)";
        return Err(table.error(ConfigErrorKind::Incomplete, problem).at_key("nodes"));
    };
    let texts = entry.list()?;

    // A URL with a user of its own gets the table's password only if that comes from a file.
    let password = match &common.server.access.login.password {
        Some(file @ Password::File(_)) => Some(file),
        _ => table.reader_password(),
    };

    parse(texts.iter().map(|(text, _)| text.as_str()), common, password).map_err(|refused| {
        let error = entry.error(refused.kind, refused.problem);
        match texts.get(refused.index) {
            Some(&(_, line)) => error.on_line(line),
            None => error,
        }
    })
}

/// Reads a list of nodes, which must all be different. Settings in a URL take precedence over those
/// in `common`. `password` applies to every URL that has a user but no password.
pub(in crate::config) fn parse<'a>(
    texts: impl Iterator<Item = &'a str>,
    common: &RedisConfig,
    password: Option<&Password>,
) -> Result<Vec<NodeConfig>, InvalidNodes> {
    // Check the number first, because every node is compared with all before it.
    let texts: Vec<_> = texts.collect();
    if let Err(error) = Quorum::majority(texts.len()) {
        return Err(InvalidNodes {
            kind: ConfigErrorKind::InvalidValue,
            index: texts.len(),
            problem: error.to_string(),
        });
    }

    let mut nodes: Vec<NodeConfig> = Vec::new();
    for (index, &text) in texts.iter().enumerate() {
        let node = parse_node(text, common, password).map_err(|problem| {
            let problem = typos::torn_ensemble(&texts[..index], text).unwrap_or(problem);
            InvalidNodes::at(index, &problem)
        })?;
        node.refuse_omitted_database(text, &nodes).map_err(|problem| InvalidNodes::at(index, &problem))?;

        let address = node.address();
        if let Some(earlier) = nodes.iter().position(|earlier| earlier.address() == address) {
            let first = earlier + 1;
            let second = index + 1;
            let problem =
                format!("nodes {first} and {second} are both {address}; list each server only once");
            return Err(InvalidNodes { kind: ConfigErrorKind::DuplicateNodes, index, problem });
        }

        nodes.push(node);
    }

    Ok(nodes)
}

/// An error in a list of nodes. It does not contain the URL, which may have a password.
pub(in crate::config) struct InvalidNodes {
    pub(in crate::config) kind: ConfigErrorKind,
    /// The index of the node, or the number of nodes if the error concerns all of them.
    index: usize,
    pub(in crate::config) problem: String,
}

impl InvalidNodes {
    /// An error in the text of one node.
    fn at(index: usize, problem: &str) -> Self {
        Self { kind: ConfigErrorKind::InvalidValue, index, problem: format!("node {}: {problem}", index + 1) }
    }
}

/// Reads a URL of any backend, or `host:port` of a Redis. Of the common settings, only the prefix
/// applies to other backends.
fn parse_node(text: &str, common: &RedisConfig, password: Option<&Password>) -> Result<NodeConfig, String> {
    RedisConfig::refuse_foreign_format(text).map_err(|error| error.to_string())?;
    read_node(text, common, password).map_err(|problem| typos::mistake_in_url(text).unwrap_or(problem))
}

fn read_node(text: &str, common: &RedisConfig, password: Option<&Password>) -> Result<NodeConfig, String> {
    match backend_of(text) {
        Some("redis") | None => Ok(NodeConfig::Redis(Box::new(parse_redis(text, common, password)?))),
        Some(_) => {
            let node = NodeConfig::from_url_with(text, password).map_err(|error| error.to_string())?;
            Ok(node.prefix(&common.server.prefix))
        }
    }
}

/// Reads a URL or `host:port`, and adds the common settings.
fn parse_redis(text: &str, common: &RedisConfig, password: Option<&Password>) -> Result<RedisConfig, String> {
    if !text.contains("://") {
        let node = RedisConfig::from_address(text).ok_or_else(|| {
            format!("{ADDRESS_EXPECTED}, or a URL: redis://user:password@host:port/db, rediss:// for TLS")
        })?;
        return Ok(node.completed_by(common));
    }

    let mut node = RedisConfig::from_url(text).map_err(|error| error.to_string())?;
    let login = &mut node.server.access.login;
    if login.username.is_some() && login.password.is_none() {
        login.password = password.cloned();
    }

    if common.has_tls() && !node.has_tls() && node.socket.is_none() {
        let address = node.address();
        return Err(format!(
            "redis://{address} asks for plain text, but caFile or certFile is set; write rediss:// or host:port"
        ));
    }

    Ok(node.completed_by(common))
}
