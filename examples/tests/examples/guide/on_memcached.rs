//! The guide's recipe for memcached.

use redlock::Locks;
use redlock::testing::servers::MemcachedServer;

use crate::client;

#[tokio::test]
async fn memcached_quorum_excludes_others() -> anyhow::Result<()> {
    let servers = [MemcachedServer::start()?, MemcachedServer::start()?, MemcachedServer::start()?];
    let urls = servers.each_ref().map(MemcachedServer::url);
    let other = client(&urls).init().await?;
    // For example, ["memcached://10.0.0.1", "memcached://10.0.0.2", "memcached://10.0.0.3"].
    let locks = Locks::builder().nodes(urls).build().await?;
    let _guard = locks.lock("report").acquire().await?;
    assert!(other.lock("report").try_acquire().await?.is_none());
    Ok(())
}
