//! Refuses a variable that states a setting which the client does not have.

use crate::api::builder::{BuildError, LocksBuilder, NodeConfig};
use crate::api::error::config::{ConfigError, ConfigErrorKind};
use crate::api::variables::{Place, Stated, Variable, unread_variable};
use crate::backend::settings::endpoint::Endpoint;
use crate::engine::settings::Settings;

impl LocksBuilder {
    /// Records variables that must agree with the final settings.
    pub(crate) fn with_variables(mut self, variables: impl IntoIterator<Item = Variable>) -> Self {
        self.access.variables.extend(variables);
        self
    }

    /// Fails if one of the variables states something else than the nodes and these settings have.
    pub(in crate::api::builder) fn refuse_unapplied_variables(
        &self,
        settings: &Settings,
    ) -> Result<(), BuildError> {
        for &(name, stated) in &self.access.variables {
            let mut nodes = self.node_configs();
            let error = match stated {
                Stated::Tls => nodes.find_map(|node| missing_tls(name, node)),
                Stated::ClientCertificate => nodes.find_map(|node| missing_certificate(name, node)),
                Stated::MaxTtl(time) => (time != settings.max_ttl.get()).then(|| unread_variable(name)),
                Stated::TakeoverDelay(time) => {
                    (time != settings.takeover_delay).then(|| unread_variable(name))
                }
            };
            if let Some(error) = error {
                return Err(error.into());
            }
        }

        Ok(())
    }
}

impl NodeConfig {
    /// Whether the node is reached over a network, unlike a directory or a Unix socket.
    pub(crate) fn is_remote(&self) -> bool {
        self.schemes().is_some()
    }
}

fn missing_tls(variable: &str, node: NodeConfig) -> Option<ConfigError> {
    // Nothing crosses a network on the way to a directory or a socket.
    let (_, scheme) = node.schemes()?;
    if node.has_tls() {
        return None;
    }

    let problem = format!(
        "this variable is not read, so the client would connect to {} without TLS. Ask for TLS in each URL, as in \
         {scheme}://, or with caFile in a file. Otherwise unset the variable",
        node.address()
    );
    Some(ConfigError::new(ConfigErrorKind::Environment, variable, problem))
}

fn missing_certificate(variable: &str, mut node: NodeConfig) -> Option<ConfigError> {
    node.schemes()?;
    let lacking = match &node.access_mut()?.tls {
        None => "TLS",
        Some(files) if files.cert.is_none() => "a client certificate",
        Some(_) => return None,
    };

    let problem = format!(
        "this variable is not read, so the client would connect to {} without {lacking}. Put certFile and keyFile \
         into a configuration file, or unset the variable",
        node.address()
    );
    Some(ConfigError::new(ConfigErrorKind::Environment, variable, problem))
}

impl Place<'_> {
    /// Whether these nodes store their locks there.
    pub(crate) fn is_used_by(&self, nodes: &[NodeConfig]) -> bool {
        match *self {
            Self::Addresses(list) => has_addresses(nodes, list),
            Self::Database(text) => text.parse().is_ok_and(|number| has_database(nodes, number)),
            Self::Directory(path) => nodes.iter().any(|node| has_directory(node, path)),
            Self::MasterName(name) => nodes.iter().any(|node| has_master_name(node, name)),
            Self::Prefix(prefix) => nodes.iter().filter_map(NodeConfig::key_prefix).all(|own| own == prefix),
        }
    }
}

/// Whether the list names the same servers as the nodes, in any order.
fn has_addresses(nodes: &[NodeConfig], list: &str) -> bool {
    let servers: Vec<_> = nodes.iter().flat_map(NodeConfig::endpoints).collect();
    let items: Vec<_> = list.split([',', ' ']).filter(|item| !item.is_empty()).collect();

    let is_listed = |server: &Endpoint| {
        items.iter().any(|item| Endpoint::parse(item, server.port).as_ref() == Ok(server))
    };
    items.len() == servers.len() && servers.into_iter().all(is_listed)
}

fn has_database(nodes: &[NodeConfig], number: u32) -> bool {
    let database = |node: &NodeConfig| match node {
        #[cfg(feature = "redis")]
        NodeConfig::Redis(config) => Some(config.db.unwrap_or(0)),
        _ => None::<u32>,
    };
    let databases: Vec<_> = nodes.iter().filter_map(database).collect();

    // The other stores have only one place for their keys.
    if databases.is_empty() {
        return number == 0;
    }

    databases.iter().all(|&own| own == number)
}

#[allow(unused_variables, reason = "a build without that backend has no directories")]
fn has_directory(node: &NodeConfig, path: &str) -> bool {
    match node {
        #[cfg(feature = "file")]
        NodeConfig::File(config) => config.directory == std::path::Path::new(path),
        _ => false,
    }
}

#[allow(unused_variables, reason = "a build without Redis has no sentinels")]
fn has_master_name(node: &NodeConfig, name: &str) -> bool {
    match node {
        #[cfg(feature = "redis")]
        NodeConfig::Redis(config) => config.master_name() == Some(name),
        _ => false,
    }
}
