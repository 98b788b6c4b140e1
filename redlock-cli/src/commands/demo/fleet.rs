//! The nodes of a run: Redis servers, or nodes in this process.

use std::io;
use std::sync::Arc;

use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisFleet, RedisServer, ServerError};

/// The Redis user of the workers, and its password. Only the demo's servers have this user, so a
/// worker with a safeguard switched off cannot log in to any other server.
pub(super) const LOGIN: &str = "redlock-demo";

/// Starts Redis servers that accept the workers.
pub(super) fn start_servers(count: usize) -> Result<RedisFleet, ServerError> {
    let servers = RedisFleet::start(count)?;
    for server in servers.iter() {
        server.command(&["ACL", "SETUSER", LOGIN, "on", &format!(">{LOGIN}"), "~*", "&*", "+@all"])?;
    }
    Ok(servers)
}

/// The nodes. They end when this value is dropped.
#[derive(Debug)]
pub(super) enum Fleet {
    /// Servers that the demo has started.
    Redis(RedisFleet),
    /// The substitute for such servers.
    InProcess(InProcess),
}

/// Nodes in this process. Each client has a link of its own to every node.
#[derive(Debug)]
pub(super) struct InProcess {
    /// By client, then by node.
    links: Vec<Vec<Arc<FaultyNode>>>,
}

/// A fleet, and the reason if it does not consist of Redis servers.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) fleet: Fleet,
    pub(super) fallback_reason: Option<String>,
}

/// The nodes could not be started.
#[derive(Debug, thiserror::Error)]
pub(super) enum FleetError {
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error("the threads for nodes in this process could not be started: {0}")]
    Threads(#[from] io::Error),
}

impl Started {
    /// Starts Redis servers if they are installed, and otherwise nodes in this process.
    pub(super) fn best(
        nodes: usize,
        clients: usize,
        servers: impl FnOnce(usize) -> Result<RedisFleet, ServerError>,
    ) -> Result<Self, FleetError> {
        match servers(nodes) {
            Ok(servers) => Ok(Self { fleet: Fleet::Redis(servers), fallback_reason: None }),
            Err(missing @ ServerError::NotInstalled { .. }) => {
                let fleet = Fleet::InProcess(InProcess::start(nodes, clients)?);
                Ok(Self { fleet, fallback_reason: Some(missing.to_string()) })
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn in_process(nodes: usize, clients: usize) -> Result<Self, FleetError> {
        let fleet = Fleet::InProcess(InProcess::start(nodes, clients)?);
        Ok(Self { fleet, fallback_reason: Some("requested with --in-process".to_owned()) })
    }
}

impl Fleet {
    pub(super) fn addresses(&self) -> Vec<String> {
        match self {
            Self::Redis(servers) => servers.iter().map(RedisServer::address).collect(),
            Self::InProcess(nodes) => {
                nodes.links.first().into_iter().flatten().map(|node| node.address().to_owned()).collect()
            }
        }
    }

    /// Kills a server with SIGKILL, or cuts all links to a node in this process.
    pub(super) fn kill(&self, index: usize) {
        match self {
            Self::Redis(servers) => servers.server(index).kill(),
            Self::InProcess(nodes) => {
                let links = nodes.links.iter().filter_map(|nodes| nodes.get(index));
                links.for_each(|link| link.set(Fault::refuse()));
            }
        }
    }

    /// The state of a node after [`Fleet::kill`].
    pub(super) fn killed_state(&self) -> &'static str {
        match self {
            Self::Redis(_) => "killed",
            Self::InProcess(_) => "cut off",
        }
    }
}

impl InProcess {
    fn start(nodes: usize, clients: usize) -> io::Result<Self> {
        let env = real_env()?;
        let tables: Vec<Arc<dyn Node>> = (1..=nodes)
            .map(|number| MemoryNode::new(format!("memory-{number}"), Arc::clone(&env)) as _)
            .collect();
        let link = |node: &Arc<dyn Node>| FaultyNode::new(Arc::clone(node), Arc::clone(&env));
        Ok(Self { links: (0..clients).map(|_| tables.iter().map(link).collect()).collect() })
    }

    /// The nodes as one client reaches them.
    pub(super) fn seen_by(&self, client: usize) -> Vec<Arc<dyn Node>> {
        self.links.get(client).into_iter().flatten().map(|link| Arc::clone(link) as _).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_redis_falls_back_to_memory_nodes() {
        let missing = |_| {
            Err(ServerError::NotInstalled {
                programs: &["redis-server"],
                install: "apt-get install redis-server",
            })
        };
        let started = Started::best(5, 2, missing).unwrap();
        assert!(matches!(started.fleet, Fleet::InProcess(_)));
        assert_eq!(started.fleet.addresses().len(), 5);
        assert!(started.fallback_reason.unwrap().contains("apt-get install redis-server"));
    }

    #[test]
    fn failed_server_start_is_an_error() {
        let broken = |_| Err(ServerError::NotRunning { server: "redis".to_owned() });
        assert!(matches!(Started::best(5, 1, broken), Err(FleetError::Server(_))));
    }
}
