//! The events that Sentinel and Cluster share.

use anyhow::{Context as _, Result};
use redlock::testing::servers::RedisServer;

/// Imitates a deleted pod behind a proxy: the replica leaves its master, and its address still
/// accepts connections.
pub(super) fn vanish(replica: &RedisServer, master: &RedisServer) -> Result<()> {
    let link = replica.command(&["CLIENT", "LIST", "TYPE", "master"])?;
    let mut fields = link.text().unwrap_or_default().split(' ');
    let address =
        fields.find_map(|field| field.strip_prefix("laddr=")).context("the replica has no master")?;

    replica.pause()?;
    master.command(&["CLIENT", "KILL", address])?;
    Ok(())
}
