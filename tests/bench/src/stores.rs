//! Acquire and release of free locks on every store, side by side: what a store costs.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use redlock::Locks;
use redlock::testing::servers::{EtcdEnsemble, MemcachedServer, RedisFleet, ZooKeeperEnsemble};

use super::Result;
use super::contender::{Connecting, Contender};
use super::figures::{Metric, counted, extent, table};
use super::harness::{self, Effort, Entry};
use super::place::Caller;
use super::section::Section;

/// How much to measure. Some stores are a hundred times slower than others.
#[derive(Clone, Debug, clap::Args)]
pub struct StoresEffort {
    /// Interleaved blocks; every store runs once in each
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(super::stats::FEWEST_BLOCKS as i64..))]
    pub blocks: u32,
    /// Cycles a block for one task; up to eight times as many for several tasks together
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub cycles: u32,
    /// Numbers of concurrent tasks, each with its own names
    #[arg(long, value_delimiter = ',', default_value = "1,16", value_parser = clap::value_parser!(u16).range(1..))]
    pub tasks: Vec<u16>,
}

pub fn run(effort: &StoresEffort) -> Result<Section> {
    let (five, one) = (RedisFleet::start(5)?, RedisFleet::start(1)?);
    let caches = (0..5).map(|_| MemcachedServer::start()).collect::<Result<Vec<_>, _>>()?;
    let zookeeper = ZooKeeperEnsemble::start(3)?;
    let directory = tempfile::tempdir()?;
    let cache = |server: &MemcachedServer| format!("memcached://{}", server.address());
    // A server belongs to one set of nodes.
    let alone = MemcachedServer::start()?;
    // Only a server without `-M` sends its statistics with each batch of grants.
    let never_evicts = MemcachedServer::options().arg("-M");
    let alone_with_m = never_evicts.start()?;
    let caches_with_m = (0..5).map(|_| never_evicts.start()).collect::<Result<Vec<_>, _>>()?;
    let etcd = EtcdEnsemble::start(3)?;
    let stores = [
        ("memory", Vec::new()),
        ("file", vec![format!("file://{}", directory.path().display())]),
        ("redis, 1", one.admin_urls()),
        ("redis, 5", five.admin_urls()),
        ("memcached, 1", vec![cache(&alone)]),
        ("memcached -M, 1", vec![cache(&alone_with_m)]),
        ("memcached, 5", caches.iter().map(cache).collect()),
        ("memcached -M, 5", caches_with_m.iter().map(cache).collect()),
        ("zookeeper, 3 members", vec![format!("zookeeper://{}", zookeeper.addresses().join(","))]),
        ("etcd, 3 members", vec![format!("etcd://{}", etcd.addresses().join(","))]),
    ];
    let entry = |name| Entry::new(name, Caller::CurrentThread, connect);
    let entries = stores.into_iter().map(|(name, urls)| (entry(name), urls)).collect();
    let blocks = Effort { blocks: effort.blocks, cycles: effort.cycles };
    let all = harness::measure_each("stores", entries, &effort.tasks, &blocks)?;
    let section = Section::new("All stores side by side").text(format!(
        "Tasks on a current-thread runtime acquire and release uncontended locks. ZooKeeper runs without fsync here, \
         so expect it to be slower in production. A memcached without `-M` sends its statistics with each batch of grants, \
         to show that it has evicted nothing. {}",
        extent(&all)
    ));
    let columns = all.iter().flat_map(|measured| {
        let metrics = match measured.tasks {
            1 => [Metric::AcquireMedian, Metric::ReleaseMedian, Metric::CycleP99],
            _ => [Metric::Rate, Metric::CycleP99, Metric::Cpu],
        };
        metrics.map(|metric| measured.medians(metric).of(&counted(measured.tasks, "task")))
    });
    Ok(section.table(table(columns)))
}

/// Connects a [`Locks`] to these nodes, or to a table in this process where there are none.
fn connect(urls: Vec<String>) -> Connecting {
    async move {
        let builder = Locks::builder().ttl(Duration::from_secs(10)).node_timeout(Duration::from_secs(2));
        let builder = if urls.is_empty() { builder.memory() } else { builder.nodes(urls) };
        Ok(Arc::new(builder.init().await?) as Arc<dyn Contender>)
    }
    .boxed()
}
