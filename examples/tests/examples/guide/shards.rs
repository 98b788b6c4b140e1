//! The recipe that spreads shards over replicas, `src/shards.rs`.
//!
//! The work of a shard is to process numbered items, and to record each in the shard's journal. It
//! reads its position only when a term starts, so two workers at a time would repeat an item.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::Result;
use redlock::Locks;
use redlock::backend::memory::MemoryNode;
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::servers::RedisFleet;
use redlock_examples::shards::{self, owner};
use redlock_testkit::child::Process;
use redlock_testkit::support::{LIMIT, eventually};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::replica::{self, Timeouts};

const SHARDS: usize = 48;
/// The time that one item takes.
const STEP: Duration = Duration::from_millis(100);
/// The default TTL.
const TTL: Duration = Duration::from_secs(10);
/// The limit for moving shards between live replicas.
const MOVE_LIMIT: Duration = Duration::from_secs(5);

async fn serve_shards(locks: &Locks, my_name: &str, journals: &Journals) -> Result<()> {
    shards::serve_shards(locks, my_name, SHARDS, |shard, _| journals.process_items(shard, my_name)).await
}

/// A folder with one file for each shard. Each line names an item and the replica that processed
/// it.
#[derive(Clone)]
struct Journals(PathBuf);

impl Journals {
    fn create(folder: &Path) -> Result<Self> {
        let journals = Self(folder.to_owned());
        for shard in 0..SHARDS {
            File::create(journals.path(shard))?;
        }
        Ok(journals)
    }

    fn path(&self, shard: usize) -> PathBuf {
        self.0.join(shard.to_string())
    }

    /// The replica of each item. Fails if an item was repeated or skipped.
    fn read(&self, shard: usize) -> Vec<String> {
        let text = fs::read_to_string(self.path(shard)).unwrap();
        let complete = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));

        let mut replicas = Vec::new();
        for line in complete {
            let (item, replica) = line.split_once(' ').unwrap();
            assert_eq!(item, replicas.len().to_string(), "shard {shard} has had two workers:\n{text}");
            replicas.push(replica.to_owned());
        }
        replicas
    }

    /// Ignores requests to stop, like the simplest work, so it uses up the whole grace.
    async fn process_items(&self, shard: usize, replica: &str) -> Result<()> {
        let mut journal = File::options().append(true).open(self.path(shard))?;
        for item in self.read(shard).len().. {
            journal.write_all(format!("{item} {replica}\n").as_bytes())?;
            sleep(STEP).await;
        }
        Ok(())
    }

    /// The number of processed items of each shard.
    fn progress(&self) -> Vec<usize> {
        (0..SHARDS).map(|shard| self.read(shard).len()).collect()
    }

    /// Whether each shard has got beyond `progress`, and is now with its owner among `replicas`.
    fn are_served_by(&self, replicas: &[&str], progress: &[usize]) -> bool {
        (0..SHARDS).all(|shard| {
            let journal = self.read(shard);
            journal[progress[shard]..].last().is_some_and(|replica| owner(replicas, shard) == Some(replica))
        })
    }
}

/// The program of each process. It shuts down when its stdin is closed.
async fn serve_until_stopped(locks: Locks) -> Result<()> {
    let name = env::var("NAME")?;
    let journals = Journals(env::var("JOURNALS")?.into());
    let stop = async {
        tokio::task::spawn_blocking(|| io::stdin().lines().count()).await?;
        Ok(locks.shutdown(LIMIT).await)
    };

    let ((), report) = tokio::try_join!(serve_shards(&locks, &name, &journals), stop)?;
    assert_eq!(report.open_guards, 0);
    Ok(())
}

/// Replicas in processes of their own, on three servers.
struct Service {
    replicas: BTreeMap<&'static str, Process>,
    servers: RedisFleet,
    timeouts: Timeouts,
    journals: Journals,
    _folder: TempDir,
}

impl Service {
    /// Returns when these replicas serve their shares.
    fn start(names: &[&'static str], timeouts: Timeouts) -> Result<Self> {
        let servers = crate::fleet();
        let folder = tempfile::tempdir()?;
        let journals = Journals::create(folder.path())?;

        let mut service = Self { replicas: BTreeMap::new(), servers, timeouts, journals, _folder: folder };
        for name in names {
            service.add(name);
        }
        service.wait_until_spread();
        Ok(service)
    }

    fn add(&mut self, name: &'static str) {
        let mut command = replica::command(&self.servers, self.timeouts);
        command.env("NAME", name).env("JOURNALS", &self.journals.0);
        self.replicas.insert(name, Process::start(command));
    }

    fn stop(&mut self, name: &str) {
        let mut process = self.replicas.remove(name).unwrap();
        process.close_stdin();
        process.finish().exits(0);
    }

    fn kill(&mut self, name: &str) {
        self.replicas.remove(name).unwrap().kill();
    }

    /// Waits until each shard makes progress on its owner among the running replicas.
    #[track_caller]
    fn wait_until_spread(&self) {
        let names: Vec<_> = self.replicas.keys().copied().collect();
        let progress = self.journals.progress();
        eventually("each replica serves its share", || self.journals.are_served_by(&names, &progress));
    }

    #[track_caller]
    fn assert_spreads_within(&mut self, limit: Duration, change: impl FnOnce(&mut Self)) {
        let start = Instant::now();
        change(self);
        self.wait_until_spread();

        let elapsed = start.elapsed();
        println!("{:?} have their shares after {elapsed:.1?}", self.replicas.keys());
        assert!(elapsed < limit, "{elapsed:?}");
    }
}

#[test]
fn scores_give_each_replica_a_fair_share() {
    let replicas = ["web-0", "web-1", "web-2", "web-3", "web-4"];
    let shares = |shards| {
        replicas.map(|replica| (0..shards).filter(|&shard| owner(&replicas, shard) == Some(replica)).count())
    };

    assert!(shares(SHARDS).iter().all(|share| (5..=15).contains(share)), "{:?}", shares(SHARDS));
    assert!(shares(5_000).iter().all(|share| (900..=1_100).contains(share)), "{:?}", shares(5_000));
}

#[test]
fn shards_move_to_a_new_replica_and_back() -> Result<()> {
    replica::run_if_child(serve_until_stopped);
    let mut service = Service::start(&["web-0"], Timeouts::Generous)?;

    service.add("web-1");
    service.wait_until_spread();

    service.stop("web-1");
    service.wait_until_spread();
    Ok(())
}

/// Two replicas on paused time, which share a memory node.
struct PausedService {
    links: [Arc<FaultyNode>; 2],
    operator: Locks,
    journals: Journals,
    _folder: TempDir,
}

impl PausedService {
    const REPLICAS: [&str; 2] = ["web-0", "web-1"];

    async fn start() -> Result<Self> {
        let env = redlock::testing::tokio_env();
        let store = MemoryNode::new("memory", env.clone());
        let folder = tempfile::tempdir()?;
        let journals = Journals::create(folder.path())?;

        let links = Self::REPLICAS.map(|_| FaultyNode::new(store.clone(), env.clone()));
        for (name, link) in Self::REPLICAS.into_iter().zip(&links) {
            let locks = Locks::builder().node(link.clone()).env(env.clone()).build().await?;
            let journals = journals.clone();
            tokio::spawn(async move { serve_shards(&locks, name, &journals).await.unwrap() });
        }

        let operator = Locks::builder().node(store).env(env).build().await?;
        let service = Self { links, operator, journals, _folder: folder };
        assert!(service.is_served_after(MOVE_LIMIT, &Self::REPLICAS).await);
        Ok(service)
    }

    async fn is_served_after(&self, time: Duration, replicas: &[&str]) -> bool {
        sleep(time).await;
        let progress = self.journals.progress();
        sleep(2 * STEP).await;
        self.journals.are_served_by(replicas, &progress)
    }
}

#[tokio::test(start_paused = true)]
async fn replica_that_was_cut_off_gets_its_share_back() -> Result<()> {
    let service = PausedService::start().await?;

    service.links[0].set(Fault::refuse());
    assert!(service.is_served_after(TTL + Duration::from_secs(1), &["web-1"]).await);

    service.links[0].set(Fault::none());
    assert!(service.is_served_after(MOVE_LIMIT, &PausedService::REPLICAS).await);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn revoked_replicas_rejoin() -> Result<()> {
    let service = PausedService::start().await?;

    assert!(service.operator.revoke("replicas").await?.is_some());

    assert!(service.is_served_after(MOVE_LIMIT, &PausedService::REPLICAS).await);
    assert_eq!(service.operator.look("replicas").await?.readers().len(), 2);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn replica_whose_name_would_change_is_refused() -> Result<()> {
    let service = PausedService::start().await?;

    for name in [&"w".repeat(65), "host\n"] {
        let result = timeout(TTL, serve_shards(&service.operator, name, &service.journals)).await?;
        assert!(result.is_err_and(|error| error.to_string().contains("at most 64 visible ASCII")));
    }

    assert!(service.is_served_after(MOVE_LIMIT, &PausedService::REPLICAS).await);
    Ok(())
}

#[test]
#[ignore = "second tier: needs real time"]
fn new_replicas_get_their_shares_promptly_in_a_rolling_deployment() -> Result<()> {
    replica::run_if_child(serve_until_stopped);
    let mut service = Service::start(&["old-0"], Timeouts::Default)?;

    for name in ["old-1", "old-2", "old-3"] {
        service.assert_spreads_within(MOVE_LIMIT, |service| service.add(name));
    }

    for (old, new) in [("old-0", "new-0"), ("old-1", "new-1"), ("old-2", "new-2"), ("old-3", "new-3")] {
        service.assert_spreads_within(MOVE_LIMIT, |service| service.add(new));
        service.assert_spreads_within(MOVE_LIMIT, |service| service.stop(old));
    }
    Ok(())
}

#[test]
#[ignore = "second tier: needs real time"]
fn shards_survive_a_kill_and_an_outage_of_the_majority() -> Result<()> {
    replica::run_if_child(serve_until_stopped);
    let mut service = Service::start(&["web-0", "web-1", "web-2", "web-3"], Timeouts::Default)?;

    service.assert_spreads_within(TTL + MOVE_LIMIT, |service| service.kill("web-0"));

    // All work stops, and stays stopped until each replica has also lost its membership.
    service.servers.server(0).pause()?;
    service.servers.server(1).pause()?;
    thread::sleep(TTL);
    let progress = service.journals.progress();
    thread::sleep(Duration::from_secs(2));
    assert_eq!(service.journals.progress(), progress);

    service.servers.server(0).resume()?;
    service.servers.server(1).resume()?;
    service.wait_until_spread();

    // Only a replica that has rejoined notices a newcomer, and gives shards up.
    service.assert_spreads_within(MOVE_LIMIT, |service| service.add("web-4"));
    Ok(())
}
