//! The time without a leader after a resignation, a kill or a partition. Also checks that dead
//! nodes change no leader.

pub mod candidate;

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::Locks;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::network::{Direction, Network, Proxy};

use super::Result;
use super::lines::{JsonProcess, PATIENCE};
use super::progress::Progress;
use super::section::Section;
use super::stats;
use super::table::Table;
use candidate::{Event, Order};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Resignations
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub resignations: u32,
    /// Leaders that are killed, leaders that are cut off, and times that two nodes are killed
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub faults: u32,
    /// TTL of the leadership where something fails
    #[arg(long, default_value = "2s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub ttl: Duration,
}

const NODES: usize = 5;
const CANDIDATES: usize = 3;

/// Measures candidates in processes of their own.
pub fn run(effort: &Effort) -> Result<Section> {
    let mut table = Table::new(["ms", "times", "p50", "p90", "longest"]);
    let (resigned, killed) = (resignations(effort)?, kills(effort)?);
    let Cuts { leaderless, gaps } = cuts(effort)?;
    let changes = dead_nodes(effort)?;
    for (what, millis) in [
        ("resigned, to the next leader", &resigned),
        ("killed by SIGKILL, to the next leader", &killed),
        ("cut off from all nodes, to the next leader", &leaderless),
        ("cut off, from the old leader's last moment to the next one's first", &gaps),
    ] {
        table.row(row(what, millis));
    }
    let ttl = effort.ttl;
    let overlaps = gaps.iter().filter(|gap| **gap <= 0.0).count();
    let section = Section::new("Failover of a leader")
        .table(table)
        .text(format!(
            "{CANDIDATES} processes campaign on {NODES} Redis, with a TTL of {ttl:?}. A leader counts while its work runs. \
             Two nodes were killed {} for {:?}, and the leader {}. Leaders {}.",
            how_often(effort.faults as usize),
            away(effort),
            happened("changed", changes),
            happened("overlapped", overlaps),
        ));
    Ok(section)
}

/// `never changed`, `changed once`, `changed 4 times`.
fn happened(verb: &str, count: usize) -> String {
    if count == 0 {
        return format!("never {verb}");
    }

    format!("{verb} {}", how_often(count))
}

fn how_often(count: usize) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times") }
}

/// All candidates of one election, each a process of this very program.
struct Field {
    ttl: Duration,
    candidates: Vec<JsonProcess>,
    urls: Vec<Vec<String>>,
    heard: Receiver<(usize, Event)>,
    said: Sender<(usize, Event)>,
}

/// A leader and the start of its term.
#[derive(Debug, Clone, Copy)]
struct Reign {
    candidate: usize,
    /// Nanoseconds of the machine's clock.
    since: u64,
    epoch: u64,
}

impl Field {
    /// Starts a candidate for each list of addresses.
    fn start(ttl: Duration, urls: &[Vec<String>]) -> Result<Self> {
        let (said, heard) = channel();
        let mut field = Self { ttl, candidates: Vec::new(), urls: urls.to_vec(), heard, said };
        for number in 0..urls.len() {
            field.candidates.push(field.candidate(number)?);
        }
        Ok(field)
    }

    fn candidate(&self, number: usize) -> Result<JsonProcess> {
        let (said, ttl) =
            (self.said.clone(), humantime::format_duration(self.ttl).to_string().replace(' ', ""));
        JsonProcess::start_self(&["failover-candidate", "--ttl", &ttl], &self.urls[number], move |line| {
            // SIGKILL may truncate a line, and the receiver may be gone.
            let _ = serde_json::from_str(&line).map(|event| said.send((number, event)));
        })
    }

    fn until<T>(&self, what: &str, mut is_it: impl FnMut(usize, Event) -> Option<T>) -> Result<T> {
        loop {
            let heard = self.heard.recv_timeout(PATIENCE);
            let (candidate, event) = heard.map_err(|_| format!("not within {PATIENCE:?}: {what}"))?;
            if let Some(found) = is_it(candidate, event) {
                return Ok(found);
            }
        }
    }

    /// Collects all events for this time.
    fn listen(&self, length: Duration) -> Vec<(usize, Event)> {
        let end = Instant::now() + length;
        let next = || self.heard.recv_timeout(end.saturating_duration_since(Instant::now())).ok();
        std::iter::from_fn(next).collect()
    }

    /// Kills a candidate with SIGKILL, and replaces it once another leads. Returns the time of the
    /// kill, and the new leader.
    fn kill(&mut self, number: usize) -> Result<(u64, Reign)> {
        let killed = redlock::Instant::now().as_nanos();
        self.candidates[number].kill();
        let next = self.until("a leader", |candidate, event| match event {
            Event::Leads { at, epoch } => Some(Reign { candidate, since: at, epoch }),
            _ => None,
        })?;
        self.candidates[number] = self.candidate(number)?;
        let is_new = |who, event| (who == number && matches!(event, Event::Ready)).then_some(());
        self.until("the new candidate", is_new)?;
        Ok((killed, next))
    }
}

/// From a resignation until somebody else leads, in milliseconds.
fn resignations(effort: &Effort) -> Result<Vec<f64>> {
    // The TTL is long, so that a busy machine causes no loss.
    let ttl = Duration::from_secs(10);
    let fleet = new_fleet(ttl)?;
    let mut field = Field::start(ttl, &vec![fleet.admin_urls(); CANDIDATES])?;
    let mut leader = settled(&field)?;
    let mut progress = Progress::start("failover: resignations", effort.resignations);
    let mut millis = Vec::new();
    for _ in 0..effort.resignations {
        field.candidates[leader.candidate].tell(&Order::StandBack)?;
        // Lines of two processes may arrive in any order.
        let (mut resigned, mut next) = (None, None);
        let (resigned, next) = field.until("a resignation and the next leader", |candidate, event| {
            match event {
                Event::Resigns { at } => resigned = Some(at),
                Event::Leads { at, epoch } => next = Some(Reign { candidate, since: at, epoch }),
                _ => {}
            }
            resigned.zip(next)
        })?;
        field.candidates[leader.candidate].tell(&Order::Stand)?;
        millis.push(between(resigned, next.since));
        leader = next;
        // Let all others queue again, as in production. `run` pauses for up to 100 ms after each
        // term.
        field.listen(Duration::from_millis(150));
        progress.step();
    }
    Ok(millis)
}

/// From a SIGKILL until somebody else leads, in milliseconds.
fn kills(effort: &Effort) -> Result<Vec<f64>> {
    let fleet = new_fleet(effort.ttl)?;
    let mut field = Field::start(effort.ttl, &vec![fleet.admin_urls(); CANDIDATES])?;
    let mut leader = settled(&field)?;
    let mut progress = Progress::start("failover: kills", effort.faults);
    let mut millis = Vec::new();
    for count in 0..effort.faults {
        // Anywhere between two renewals.
        field.listen(effort.ttl.mul_f64(0.3 + 0.1 * f64::from(count % 5)));
        let (killed, next) = field.kill(leader.candidate)?;
        millis.push(between(killed, next.since));
        leader = next;
        progress.step();
    }
    Ok(millis)
}

/// The times measured for leaders that were cut off from the nodes, in milliseconds.
struct Cuts {
    /// From the cut until somebody else leads.
    leaderless: Vec<f64>,
    /// From the last moment of the old leader's work to the first one of the next; below zero, two
    /// have led.
    gaps: Vec<f64>,
}

fn cuts(effort: &Effort) -> Result<Cuts> {
    let fleet = new_fleet(effort.ttl)?;
    let addresses: Vec<_> = fleet.iter().map(RedisServer::address).collect();
    let network = Network::start(&addresses, CANDIDATES)?;
    let urls = |candidate| network.reached_at(candidate).iter().map(|at| format!("redis://{at}")).collect();
    let field = Field::start(effort.ttl, &(0..CANDIDATES).map(urls).collect::<Vec<_>>())?;
    let mut leader = settled(&field)?;
    let mut progress = Progress::start("failover: partitions", effort.faults);
    let mut cuts = Cuts { leaderless: Vec::new(), gaps: Vec::new() };
    for _ in 0..effort.faults {
        field.listen(effort.ttl / 2);
        let at = redlock::Instant::now().as_nanos();
        (0..NODES).for_each(|node| network.proxy(leader.candidate, node).cut(Direction::Both));
        let (mut stopped, mut next) = (None, None);
        let (stopped, new) = field.until("the old leader's end and a new one", |candidate, event| {
            match event {
                Event::Stopped { at, epoch } if epoch == leader.epoch => stopped = Some(at),
                Event::Leads { at, epoch } => next = Some(Reign { candidate, since: at, epoch }),
                _ => {}
            }
            stopped.zip(next)
        })?;
        network.proxies().for_each(Proxy::mend);
        cuts.leaderless.push(between(at, new.since));
        cuts.gaps.push(between(stopped, new.since));
        leader = new;
        progress.step();
    }
    Ok(cuts)
}

/// How often another leader came, or the leader stopped, while two nodes of five were away.
fn dead_nodes(effort: &Effort) -> Result<usize> {
    let fleet = new_fleet(effort.ttl)?;
    let field = Field::start(effort.ttl, &vec![fleet.admin_urls(); CANDIDATES])?;
    settled(&field)?;
    let mut progress = Progress::start("failover: dead nodes", effort.faults);
    let mut changes = 0;
    for count in 0..effort.faults as usize {
        let pair = [count % NODES, (count + 1) % NODES];
        pair.iter().for_each(|node| fleet.server(*node).kill());
        changes += field.listen(away(effort)).len();
        pair.iter().try_for_each(|node| fleet.server(*node).restart())?;
        // They are in quarantine for a TTL and its drift; the next two are killed when these count
        // again.
        changes += field.listen(2 * effort.ttl).len();
        progress.step();
    }
    Ok(changes)
}

fn away(effort: &Effort) -> Duration {
    2 * effort.ttl
}

/// New servers that may grant at once.
fn new_fleet(ttl: Duration) -> Result<RedisFleet> {
    let fleet = RedisFleet::start(NODES)?;
    drop(block_on(Locks::builder().nodes(fleet.admin_urls()).ttl(ttl).max_ttl(ttl).init())?);
    Ok(fleet)
}

fn settled(field: &Field) -> Result<Reign> {
    let (mut ready, mut leader) = (0, None);
    field.until("all candidates and a leader", |candidate, event| {
        match event {
            Event::Ready => ready += 1,
            Event::Leads { at, epoch } => leader = Some(Reign { candidate, since: at, epoch }),
            _ => {}
        }
        leader.filter(|_| ready == CANDIDATES)
    })
}

/// Milliseconds from one point of the machine's clock to another, which may be the earlier one.
fn between(from: u64, to: u64) -> f64 {
    (to as f64 - from as f64) / 1e6
}

fn row(what: &str, millis: &[f64]) -> Vec<String> {
    let figures = [0.5, 0.9, 1.0].map(|part| format!("{:.2}", stats::share(millis, part)));
    [what.to_owned(), millis.len().to_string()].into_iter().chain(figures).collect()
}
