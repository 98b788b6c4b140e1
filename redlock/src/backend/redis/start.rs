//! Creates a node from its configuration. No other file outside `sentinel/` and `cluster/` uses
//! either of them.

use std::sync::Arc;

use crate::backend::redis::RedisNode;
use crate::backend::redis::cluster::RedisClusterNode;
use crate::backend::redis::config::RedisConfig;
use crate::backend::redis::config::topology::{Started, Starter, Topology};
use crate::backend::redis::sentinel::SentinelState;
use crate::backend::redis::session::state::NodeState;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::typos;
use crate::env::Env;
use crate::protections::Protections;

const SENTINEL_PORT: u16 = 26_379;

impl RedisConfig {
    /// A master that Redis Sentinel monitors under the name `master_name`. `sentinels` are
    /// `host[:port]`, with 26379 as the default port. [`tls`](RedisConfig::tls) applies to the
    /// sentinels and the master. [`username`](RedisConfig::username) and
    /// [`password`](RedisConfig::password) apply to the master. [`port`](RedisConfig::port) has no
    /// effect.
    ///
    /// One sentinel works, because the node asks it for the others. The whole list is best, because
    /// after a failover, locks can wait until most of the listed sentinels reply. A shorter list is
    /// safe only if the sentinels keep their state across restarts, or their `quorum` is a majority
    /// and the user may run `SENTINEL MASTER`. Give all clients the same list.
    ///
    /// All sentinels are asked at every connection attempt, and periodically while connected. The
    /// node connects to the master that most of them name, and uses it only if the server confirms
    /// that it is a master.
    ///
    /// A grant only counts if none of the master's replicas has been promoted. Checking that costs
    /// one more round trip. A renewal also waits for the replicas to acknowledge it, which needs a
    /// second connection. So in a planned failover, the holder either follows the new master or
    /// loses the lock before its key expires there. A replica that takes longer than a sixth of the
    /// TTL, or longer than 1 s, is skipped with a warning.
    ///
    /// # What it does not guarantee
    /// Replication is asynchronous, so **a failover can lose a lock that was granted**. With the
    /// [restart guard](crate::LocksBuilder::restart_guard), the promoted replica refuses new locks
    /// until any lost ones have expired, so a failover blocks locking for `maxExpiration`. Without
    /// the guard, a lock can have two holders for up to its TTL.
    ///
    /// Without the guard, a replaced master that is still running, but cut off from its replicas,
    /// also keeps granting locks to clients that can reach only that master (split brain). If that
    /// must not happen, keep the guard on, use a quorum of independent masters
    /// ([`nodes`](crate::LocksBuilder::nodes)), or have the resource check fencing tokens.
    ///
    /// ```
    /// # use redlock::backend::redis::RedisConfig;
    /// # fn main() -> Result<(), redlock::StoreConfigError> {
    /// let config = RedisConfig::sentinel("mymaster", ["10.0.0.1:26379", "10.0.0.2:26379", "10.0.0.3:26379"])?
    ///     .password("s3cret")
    ///     .sentinel_password("an0ther");
    /// assert_eq!(config.address(), "sentinel:mymaster@10.0.0.1:26379,10.0.0.2:26379,10.0.0.3:26379");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`StoreConfigError`] if the name is empty, is a URL, has a control character or ends in a
    /// space. Also if the list is empty, or contains a duplicate or invalid address.
    pub fn sentinel(
        master_name: impl Into<String>,
        sentinels: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Self, StoreConfigError> {
        let start = Starter(|config, env, protections| Ok(any_master(validated(config, &env, protections)?)));
        let topology = Topology::sentinel(&master_name.into(), start)?;
        let sentinels =
            Endpoint::parse_list(typos::without_last_comma(sentinels), SENTINEL_PORT, "sentinels")?;
        Ok(Self::of(topology, sentinels))
    }
}

impl RedisNode {
    /// Starts connecting and returns immediately; [`Node::probe`](crate::node::Node::probe) waits
    /// for the outcome.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the configuration is invalid, or describes a Cluster, which needs a
    /// [`RedisClusterNode`].
    pub fn start(
        config: RedisConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, StoreConfigError> {
        let node = any_master(validated(config, &env, protections)?);
        node.start_connecting();
        Ok(node)
    }
}

/// Creates a [`RedisNode`] or a [`RedisClusterNode`], depending on the configuration. The caller
/// must probe it next. A [`RedisNode`] connects only then, because a probe cannot use the replies
/// to a handshake that began before it.
pub(crate) fn start(config: RedisConfig, env: Arc<dyn Env>, protections: Protections) -> Started {
    match config.topology {
        Topology::Fixed => Ok(plain(config, env, protections)?),
        Topology::Sentinel { start: Starter(start), .. } => start(config, env, protections),
        Topology::Cluster => Ok(RedisClusterNode::start(config, env, protections)?),
    }
}

/// Creates a node for a plain server. Unlike [`any_master`], this links none of Sentinel's code.
pub(super) fn plain(
    config: RedisConfig,
    env: Arc<dyn Env>,
    protections: Protections,
) -> Result<Arc<RedisNode>, StoreConfigError> {
    Ok(RedisNode::new(validated(config, &env, protections)?, None))
}

/// The state for one master. Fails if the configuration is invalid, or describes a Cluster.
fn validated(
    config: RedisConfig,
    env: &Arc<dyn Env>,
    protections: Protections,
) -> Result<Arc<NodeState>, StoreConfigError> {
    config.validate()?;
    if config.is_cluster() {
        let problem = "expected the configuration of one master; a Cluster is a RedisClusterNode";
        return Err(StoreConfigError::setting("cluster", problem));
    }

    let dialer = config.dialer(env)?;
    Ok(Arc::new(NodeState::new(config, dialer, protections)))
}

/// Creates a node for a plain server, or for a master behind sentinels.
fn any_master(state: Arc<NodeState>) -> Arc<RedisNode> {
    let Some(master_name) = state.config.master_name() else { return RedisNode::new(state, None) };

    let sentinels = SentinelState::new(Arc::clone(&state), master_name.to_owned());
    RedisNode::new(state, Some(Arc::new(sentinels)))
}
