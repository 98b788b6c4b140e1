//! How to use the lock: one file per task, in `src/bin`. This library has what the examples share,
//! which is mainly their nodes.
//!
//! An example uses the nodes that `REDLOCK_NODES` names, separated by commas:
//!
//! ```sh
//! docker compose up --wait
//! export REDLOCK_NODES=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003,127.0.0.1:7004,127.0.0.1:7005
//! cargo run -p redlock-examples --bin quorum_lock
//! ```
//!
//! Without the variable, an example starts its own servers on free ports, and stops them when it
//! ends.

pub mod due;
pub mod fencing;
pub mod own_store;
pub mod shards;

use std::env;

use anyhow::{Context, bail};
use redlock::testing::servers::{RedisFleet, RedisServer};

/// Redis masters to keep locks on.
#[derive(Debug)]
pub struct Nodes {
    urls: Vec<String>,
    servers: Option<RedisFleet>,
}

impl Nodes {
    /// The nodes of `REDLOCK_NODES`, or else `count` new servers.
    ///
    /// # Errors
    /// If the variable is empty, or no `redis-server` can be started. The error says what to do.
    pub fn find(count: usize) -> anyhow::Result<Self> {
        match env::var_os("REDLOCK_NODES") {
            Some(given) => Self::given(given.to_str().context("REDLOCK_NODES is not UTF-8")?),
            None => Self::start(count),
        }
    }

    /// Parses addresses or URLs, separated by commas or spaces.
    ///
    /// # Errors
    /// If the list is empty.
    pub fn given(list: &str) -> anyhow::Result<Self> {
        let urls: Vec<String> =
            list.split([',', ' ']).filter(|address| !address.is_empty()).map(as_url).collect();
        if urls.is_empty() {
            bail!("REDLOCK_NODES is empty; expected addresses such as 127.0.0.1:7001,127.0.0.1:7002");
        }

        // The addresses are not printed, because one may contain a password.
        println!("nodes: {} of REDLOCK_NODES", urls.len());
        Ok(Self { urls, servers: None })
    }

    /// Starts servers that write every grant to disk before they reply, so that they forget no lock
    /// when they crash.
    fn start(count: usize) -> anyhow::Result<Self> {
        let servers = RedisFleet::start_with(count, &RedisServer::options().persistent()).context(
            "an example needs Redis: install redis-server, or run `docker compose up --wait` and set \
             REDLOCK_NODES=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003,127.0.0.1:7004,127.0.0.1:7005",
        )?;

        // New nodes may grant at once, because nobody holds a lock on them.
        redlock::Locks::builder().nodes(servers.admin_urls()).init_blocking()?;
        println!("nodes: {count} started for this example");
        Ok(Self { urls: servers.admin_urls(), servers: Some(servers) })
    }

    /// Their addresses, as `LocksBuilder::nodes` takes them.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// The servers, if they were started for this example. It may kill only those.
    pub fn own_servers(&self) -> Option<&RedisFleet> {
        self.servers.as_ref()
    }
}

fn as_url(address: &str) -> String {
    if address.contains("://") { address.to_owned() } else { format!("redis://{address}") }
}
