//! The recipe for a cache stampede, with callers in several processes.

use std::io::stdin;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, fs, io};

use anyhow::{Result, ensure};
use futures::executor::block_on;
use futures::future::join_all;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::child::Process;
use redlock_testkit::support::{LIMIT, eventually};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::replica::{self, Timeouts};
use crate::client;

const PAGE: &str = "the page";

async fn get_page(locks: &Locks, cache: &Cache) -> anyhow::Result<String> {
    if let Some(page) = cache.get().await? {
        return Ok(page);
    }

    let filled = async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if let Some(page) = cache.get().await? {
                return Ok(page);
            }
        }
    };
    let lock = locks.lock("page").wait_at_most(Duration::from_secs(30));
    let _guard = tokio::select! {
        guard = lock.acquire() => guard?,
        page = filled => return page,
    };

    // The previous holder may have filled the cache since the last poll.
    if let Some(page) = cache.get().await? {
        return Ok(page);
    }
    let page = render_page().await?;
    cache.set(&page).await?;
    Ok(page)
}

/// One cache entry, in a file that all processes share.
struct Cache(PathBuf);

impl Cache {
    /// Takes 10 ms, like a remote cache. The value may be outdated by then.
    async fn get(&self) -> Result<Option<String>> {
        let result = fs::read_to_string(&self.0);
        sleep(Duration::from_millis(10)).await;
        match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => Ok(Some(result?)),
        }
    }

    async fn set(&self, page: &str) -> Result<()> {
        let unfinished = self.0.with_extension("new");
        fs::write(&unfinished, page)?;
        Ok(fs::rename(unfinished, &self.0)?)
    }
}

/// Lasts until the test sends the result.
async fn render_page() -> Result<String> {
    println!("rendering");
    let line = tokio::task::spawn_blocking(|| stdin().lines().next()).await?.transpose()?;
    ensure!(line.as_deref() == Some("succeed"), "the database is down");
    Ok(PAGE.to_owned())
}

/// The program of each process. Prints the result of each caller.
async fn call_concurrently(locks: Locks) -> Result<()> {
    let cache = Cache(env::var("CACHE")?.into());
    let callers: usize = env::var("CALLERS")?.parse()?;

    for result in join_all((0..callers).map(|_| get_page(&locks, &cache))).await {
        match result {
            Ok(page) => println!("served {page}"),
            Err(error) => println!("failed: {error:#}"),
        }
    }
    locks.shutdown(LIMIT).await;
    Ok(())
}

/// Processes whose callers have all missed the cache.
struct Stampede {
    processes: Vec<Process>,
    servers: RedisFleet,
    _folder: TempDir,
}

/// What the processes that were not killed have printed.
#[derive(Debug, PartialEq)]
struct Outcome {
    renderings: usize,
    served: usize,
    errors: Vec<String>,
}

impl Stampede {
    /// Returns when one process renders the page, and all others wait for the lock.
    fn start(nodes: usize, processes: usize, callers_each: usize, timeouts: Timeouts) -> Result<Self> {
        let servers = RedisFleet::start(nodes)?;
        let locks = block_on(client(&servers.urls()).init())?;
        let folder = tempfile::tempdir()?;

        let mut command = replica::command(&servers, timeouts);
        command.env("CACHE", folder.path().join("page")).env("CALLERS", callers_each.to_string());
        let started = (0..processes).map(|_| Process::start(&mut command)).collect();

        let waiters = || block_on(locks.look("page")).unwrap().waiters();
        eventually("the other processes wait", || waiters() >= Some(processes - 1));
        Ok(Self { processes: started, servers, _folder: folder })
    }

    /// Waits until this many renderings have begun, and returns the index of each one's process.
    fn renderers(&self, count: usize) -> Vec<usize> {
        let mut renderers = Vec::new();
        eventually("a caller renders the page", || {
            renderers.clear();
            for (index, process) in self.processes.iter().enumerate() {
                renderers.extend(process.stdout().matches("rendering\n").map(|_| index));
            }
            renderers.len() >= count
        });
        renderers
    }

    fn kill_renderer(&mut self) {
        let renderer = self.renderers(1)[0];
        self.processes.remove(renderer).kill();
    }

    fn fail_rendering(&mut self) {
        let renderer = self.renderers(1)[0];
        self.processes[renderer].say("fail");
    }

    /// Lets each further rendering succeed, and waits for all callers.
    fn finish(mut self) -> Outcome {
        for process in &mut self.processes {
            // A process that has already served its callers no longer reads.
            let _ = io::Write::write_all(process.stdin(), b"succeed\n");
            process.close_stdin();
        }

        let output: String =
            self.processes.drain(..).map(|process| process.finish().exits(0).stdout).collect();
        let errors = output.lines().filter_map(|line| Some(line.split_once("failed: ")?.1.to_owned()));
        Outcome {
            renderings: output.matches("rendering\n").count(),
            served: output.matches(&format!("served {PAGE}\n")).count(),
            errors: errors.collect(),
        }
    }
}

#[test]
fn page_is_rendered_once_for_all_callers() -> Result<()> {
    replica::run_if_child(call_concurrently);
    let stampede = Stampede::start(1, 3, 20, Timeouts::Generous)?;

    let outcome = stampede.finish();

    assert_eq!(outcome, Outcome { renderings: 1, served: 60, errors: vec![] });
    Ok(())
}

#[test]
fn next_caller_takes_over_after_an_error() -> Result<()> {
    replica::run_if_child(call_concurrently);
    let mut stampede = Stampede::start(1, 3, 20, Timeouts::Generous)?;

    stampede.fail_rendering();
    let outcome = stampede.finish();

    let errors = vec!["the database is down".to_owned()];
    assert_eq!(outcome, Outcome { renderings: 2, served: 59, errors });
    Ok(())
}

#[test]
fn next_process_takes_over_after_a_kill() -> Result<()> {
    replica::run_if_child(call_concurrently);
    let mut stampede = Stampede::start(1, 3, 20, Timeouts::Generous)?;

    stampede.kill_renderer();
    // This saves the wait for the dead holder's TTL.
    stampede.servers.server(0).command(&["PEXPIRE", "redlock:page", "1"])?;
    let outcome = stampede.finish();

    assert_eq!(outcome, Outcome { renderings: 1, served: 40, errors: vec![] });
    Ok(())
}

#[tokio::test]
async fn waiters_return_while_the_lock_is_still_held() -> Result<()> {
    let servers = RedisFleet::start(1)?;
    let holder = client(&servers.urls()).init().await?;
    let locks = client(&servers.urls()).build().await?;
    let folder = tempfile::tempdir()?;
    let cache = Cache(folder.path().join("page"));
    let _guard = holder.lock("page").acquire().await?;

    let fill = async {
        while holder.look("page").await?.waiters() != Some(1) {
            sleep(Duration::from_millis(10)).await;
        }
        cache.set(PAGE).await
    };
    let callers = join_all((0..20).map(|_| get_page(&locks, &cache)));
    let (pages, filled) = tokio::join!(callers, timeout(LIMIT, fill));

    filled??;
    assert_eq!(pages.into_iter().collect::<Result<Vec<_>>>()?, [PAGE; 20]);
    Ok(())
}

#[test]
#[ignore = "second tier: needs real time"]
fn six_hundred_callers_are_served_promptly() -> Result<()> {
    replica::run_if_child(call_concurrently);
    let stampede = Stampede::start(3, 6, 100, Timeouts::Default)?;
    stampede.renderers(1);

    let rendered_at = Instant::now();
    let outcome = stampede.finish();

    // One read after another would take 6 s.
    assert!(rendered_at.elapsed() < Duration::from_secs(3), "{:?}", rendered_at.elapsed());
    assert_eq!(outcome, Outcome { renderings: 1, served: 600, errors: vec![] });
    Ok(())
}

#[test]
#[ignore = "second tier: needs real time"]
fn six_hundred_callers_survive_a_kill_and_an_error() -> Result<()> {
    replica::run_if_child(call_concurrently);
    let mut stampede = Stampede::start(3, 7, 100, Timeouts::Default)?;

    stampede.kill_renderer();
    stampede.fail_rendering();
    let outcome = stampede.finish();

    let errors = vec!["the database is down".to_owned()];
    assert_eq!(outcome, Outcome { renderings: 2, served: 599, errors });
    Ok(())
}
