//! Runs a workload on new servers, behind proxies that add its round trip.

use std::time::{Duration, Instant};

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};
use redlock::{BuildError, Locks, LocksBuilder};
use redlock_simulation::contention::{Figures, Store, Testbed, Workload};

use crate::Result;
use crate::layout::{FLOOR_LEAD, NODES, delayed};

struct Servers<'a> {
    urls: &'a [String],
    start: Instant,
}

impl Testbed for Servers<'_> {
    fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    fn pause(&self, duration: Duration) -> impl Future<Output = ()> {
        tokio::time::sleep(duration)
    }

    async fn connect(&self, _group: usize, builder: LocksBuilder) -> Result<Locks, BuildError> {
        builder.nodes(self.urls).build().await
    }
}

pub(super) fn measure(workload: &Workload, duration: Duration, seed: u64) -> Result<Vec<Figures>> {
    let round_trips = [u64::try_from(workload.round_trip.as_millis())?; NODES];

    if workload.store == Store::Memcached {
        let servers = (0..NODES).map(|_| MemcachedServer::start()).collect::<Result<Vec<_>, _>>()?;
        let network =
            delayed(&servers.iter().map(MemcachedServer::address).collect::<Vec<_>>(), &round_trips)?;
        let urls: Vec<_> = network.reached_at(0).iter().map(|proxy| format!("memcached://{proxy}")).collect();
        return run_on(&urls, workload, duration, seed);
    }

    let servers = RedisFleet::start(NODES)?;
    let network = delayed(&servers.iter().map(RedisServer::address).collect::<Vec<_>>(), &round_trips)?;
    let proxies = servers.iter().zip(network.reached_at(0));
    let urls: Vec<_> =
        proxies.map(|(server, proxy)| server.admin_url().replace(&server.address(), &proxy)).collect();
    run_on(&urls, workload, duration, seed)
}

fn run_on(urls: &[String], workload: &Workload, duration: Duration, seed: u64) -> Result<Vec<Figures>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        Locks::builder().nodes(urls).init().await?;
        tokio::time::sleep(FLOOR_LEAD).await;

        Ok(workload.run(&Servers { urls, start: Instant::now() }, duration, seed).await?)
    })
}
