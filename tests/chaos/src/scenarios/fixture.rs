//! The fixture of a scenario: nodes, proxies for three clients, and the actions of clients and
//! operators.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fred::types::Value;
use futures::executor::block_on;
use redlock::config::Config;
use redlock::node::Node;
use redlock::testing::faulty::{Event, FaultyNode, Op};
use redlock::testing::real_env;
use redlock::{BuildError, Lock, LockGuard, Locks, LocksBuilder, Protections};
use redlock_testkit::network::{Direction, Network, Proxy};
use redlock_testkit::support::{LIMIT, LONG, poll, try_eventually, with_timeouts};

use super::{Result, Unplayed, bad_if};
use crate::fleet::{self, Action, Fleet};

/// The lock of a scenario, followed by its keys on Redis.
pub(super) const NAME: &str = "a";
pub(super) const KEY: &str = "redlock:a";
pub(super) const COUNTER: &str = "#redlock:aux:{redlock:a}";
pub(super) const RECORD: &str = "#redlock:aux:period:{redlock:a}";

/// The start of the list of nodes in a configuration.
const NODE_LIST_PREFIX: &str = "nodes = ";
const CLIENTS: usize = 3;

/// The node timeout of a fixture that runs on real time.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_millis(400);
/// The node timeout of a patient fixture.
const LONG_NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// Fencing counters follow the clock, in microseconds.
pub(super) const HOUR_OF_TOKENS: u64 = 3_600_000_000;
/// How long a rival tries a lock that it must not get.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Healthy nodes, their proxies, and the safeguards of the clients.
#[derive(Debug)]
pub(super) struct Fixture {
    // The proxies must be dropped before the fleet.
    network: Network,
    fleet: Box<dyn Fleet>,
    protections: Protections,
    ttl: Duration,
    program: PathBuf,
}

impl Fixture {
    /// Starts the proxies, and initialises the nodes. `program` is the path of `redlock-chaos`.
    pub(super) fn start(
        fleet: Box<dyn Fleet>,
        ttl: Duration,
        protections: Protections,
        program: &Path,
    ) -> Result<Self> {
        let network = fleet::start_proxies(&*fleet, Ipv4Addr::LOCALHOST, CLIENTS)?;
        let fixture = Self { network, fleet, protections, ttl, program: program.to_owned() };

        let builder = fixture.builder(0)?.protections(Protections::default());
        drop(retry_start(|| block_on(builder.clone().init()))?);
        Ok(fixture)
    }

    pub(super) const fn protections(&self) -> Protections {
        self.protections
    }

    /// The TTL of the locks, which is also `maxExpiration`.
    pub(super) const fn ttl(&self) -> Duration {
        self.ttl
    }

    pub(super) fn is_patient(&self) -> bool {
        self.ttl == LONG
    }

    fn node_timeout(&self) -> Duration {
        if self.is_patient() { LONG_NODE_TIMEOUT } else { NODE_TIMEOUT.min(self.ttl) }
    }

    pub(super) const fn nodes(&self) -> usize {
        self.network.nodes()
    }

    /// The path of `redlock-chaos`, which runs the clients that need their own process.
    pub(super) fn program(&self) -> &Path {
        &self.program
    }

    /// The TOML configuration of a client, with the addresses of its proxies.
    pub(super) fn config(&self, client: usize) -> String {
        let ttl = self.ttl.as_millis();
        let timeout = self.node_timeout().as_millis();
        let connect =
            if self.is_patient() { format!("connectTimeout = \"{timeout}ms\"\n") } else { String::new() };

        format!(
            "{}\nexpiration = \"{ttl}ms\"\nmaxExpiration = \"{ttl}ms\"\n\
             nodeTimeout = \"{timeout}ms\"\n{connect}",
            self.fleet.config(&self.network.reached_at(client)),
        )
    }

    /// The builder of a client that reaches all nodes through its proxies.
    pub(super) fn builder(&self, client: usize) -> Result<LocksBuilder> {
        self.builder_from(&self.config(client))
    }

    fn builder_from(&self, toml: &str) -> Result<LocksBuilder> {
        let config = Config::from_toml_str(toml, Path::new("scenario.toml"))?;
        Ok(config.into_builder()?.protections(self.protections))
    }

    /// The builder of a client that uses only these nodes, as the node set with this number.
    pub(super) fn builder_of(&self, client: usize, nodes: &[usize], number: u64) -> Result<LocksBuilder> {
        let urls = self.urls(client);
        let chosen: Vec<String> = nodes.iter().filter_map(|&node| urls.get(node).cloned()).collect();
        Ok(self.builder_at(client, &chosen)?.node_set(number))
    }

    /// A client's builder with these URLs as its nodes.
    pub(super) fn builder_at(&self, client: usize, urls: &[String]) -> Result<LocksBuilder> {
        let mut lines = Vec::new();
        for line in self.config(client).lines() {
            if line.starts_with(NODE_LIST_PREFIX) {
                lines.push(format!("{NODE_LIST_PREFIX}{urls:?}"));
            } else {
                lines.push(line.to_owned());
            }
        }

        self.builder_from(&lines.join("\n"))
    }

    /// The URLs of a client's proxies, with passwords. The list is empty for a store without node
    /// URLs.
    pub(super) fn urls(&self, client: usize) -> Vec<String> {
        let config = self.config(client);
        let Some(list) = config.lines().find_map(|line| line.strip_prefix(NODE_LIST_PREFIX)) else {
            return Vec::new();
        };
        serde_json::from_str(list).unwrap_or_default()
    }

    /// Connects a new client through the proxies with this number.
    pub(super) fn client(&self, client: usize) -> Result<Locks> {
        self.connect(self.builder(client)?)
    }

    /// Connects a client of a patient fixture that must wait out its node timeout, which is
    /// therefore as short as a busy machine allows.
    pub(super) fn client_that_times_out(&self, client: usize) -> Result<Locks> {
        self.connect(with_timeouts(self.builder(client)?))
    }

    /// Builds a client. A patient fixture also waits until every node grants to it, because a start
    /// needs only a quorum.
    pub(super) fn connect(&self, builder: LocksBuilder) -> Result<Locks> {
        let locks = build_client(builder)?;
        if !self.is_patient() {
            return Ok(locks);
        }

        self.eventually("every node grants", || {
            let guard = block_on(locks.lock("ready").wait_at_most(LIMIT).acquire())?;
            let granted = self.nodes_with_key("redlock:ready")?;
            block_on(guard.release())?;
            Ok(granted == self.nodes())
        })?;

        // Without this safeguard, the key stays on a node that replied late.
        if self.protections.adopt_stragglers {
            self.eventually("every node has released", || Ok(self.nodes_with_key("redlock:ready")? == 0))?;
        }
        Ok(locks)
    }

    /// Waits until a client has a connection to every node.
    pub(super) fn await_connections(&self, locks: &Locks) -> Result<()> {
        self.eventually("the client reaches every node", || {
            Ok(locks.nodes().iter().all(|node| block_on(Arc::clone(node).probe()).is_ok()))
        })
    }

    /// Builds a client on wrapped nodes, and returns it with the wrappers.
    pub(super) fn client_over<N: Node>(
        &self,
        client: usize,
        wrap: impl Fn(Arc<dyn Node>) -> Arc<N>,
    ) -> Result<(Locks, Vec<Arc<N>>)> {
        let links: Vec<_> = self.client(client)?.nodes().iter().cloned().map(wrap).collect();

        // Each acquisition takes one token, so the counter equals the holder's token.
        let mut builder = Locks::builder()
            .protections(self.protections)
            .ttl(self.ttl)
            .max_ttl(self.ttl)
            .handoff(0)
            .node_timeout(self.node_timeout());
        for link in &links {
            builder = builder.node(Arc::clone(link) as Arc<dyn Node>);
        }

        Ok((self.connect(builder)?, links))
    }

    /// Builds a client on links that can reorder and duplicate requests, which TCP cannot.
    pub(super) fn client_over_links(&self, client: usize) -> Result<(Locks, Vec<Arc<FaultyNode>>)> {
        let env = real_env()?;
        let (locks, links) = self.client_over(client, |node| FaultyNode::new(node, Arc::clone(&env)))?;

        // A node does not see requests that a link delays.
        // It considers them settled until it has sent its first deadline, so this sends one.
        let other = block_on(locks.lock("other").wait_at_most(LIMIT).acquire())?;
        block_on(other.release())?;

        self.eventually("every node was asked", || Ok(links.iter().all(|link| has_delivered_acquire(link))))?;
        Ok((locks, links))
    }

    pub(super) fn proxy(&self, client: usize, node: usize) -> &Proxy {
        self.network.proxy(client, node)
    }

    /// The proxies of a client.
    pub(super) fn proxies(&self, client: usize) -> impl Iterator<Item = &Proxy> {
        (0..self.nodes()).map(move |node| self.proxy(client, node))
    }

    /// Redirects a client's proxy of one node to another node.
    pub(super) fn redirect(&self, client: usize, node: usize, to: usize) {
        self.proxy(client, node).lead_to(&self.fleet.addresses()[to]);
    }

    /// Cuts all proxies of a client in this direction.
    pub(super) fn cut(&self, client: usize, direction: Direction) {
        for proxy in self.proxies(client) {
            proxy.cut(direction);
        }
    }

    /// Repairs all proxies of a client, and waits until the blocked messages have arrived.
    pub(super) fn mend(&self, client: usize) -> Result<()> {
        self.proxies(client).for_each(Proxy::mend);
        self.eventually("what was held up has arrived", || {
            Ok(self.proxies(client).all(|proxy| proxy.waiting() == 0))
        })
    }

    pub(super) fn act(&self, node: usize, action: Action) -> Result<()> {
        Ok(self.fleet.act(node, action)?)
    }

    /// Fails unless the fleet supports an action. Call this before another thread performs it.
    pub(super) fn require(&self, action: Action) -> Result<()> {
        Ok(self.fleet.require(action)?)
    }

    pub(super) fn act_on(&self, nodes: impl IntoIterator<Item = usize>, action: Action) -> Result<()> {
        nodes.into_iter().try_for_each(|node| self.act(node, action))
    }

    pub(super) fn leader(&self) -> Result<usize> {
        Ok(self.fleet.leader()?)
    }

    /// Deletes all locks without notifying their holders.
    pub(super) fn end_locks(&self) -> Result<()> {
        Ok(self.fleet.end_locks()?)
    }

    /// Sends a command directly to a node.
    pub(super) fn command(&self, node: usize, words: &[&str]) -> Result<Value> {
        Ok(self.fleet.command(node, words)?)
    }

    /// Changes a setting of these Redis nodes.
    pub(super) fn configure(&self, nodes: Range<usize>, name: &str, value: &str) -> Result<()> {
        for node in nodes {
            self.command(node, &["CONFIG", "SET", name, value])?;
        }
        Ok(())
    }

    pub(super) fn has_key(&self, node: usize, key: &str) -> Result<bool> {
        Ok(self.command(node, &["EXISTS", key])?.as_u64() == Some(1))
    }

    /// Whether a node has the key of the lock.
    pub(super) fn has_lock(&self, node: usize) -> Result<bool> {
        self.has_key(node, KEY)
    }

    /// The number of nodes with the lock's key. All nodes must reply.
    pub(super) fn nodes_with_lock(&self) -> Result<usize> {
        self.nodes_with_key(KEY)
    }

    fn nodes_with_key(&self, key: &str) -> Result<usize> {
        let mut count = 0;
        for node in 0..self.nodes() {
            let keys = self.fleet.lock_keys(node, "redlock")?;
            count += keys.iter().filter(|&found| found == key).count();
        }
        Ok(count)
    }

    /// A node's wall clock, in microseconds.
    pub(super) fn time(&self, node: usize) -> Result<u64> {
        let time: Vec<u64> = self.command(node, &["TIME"])?.convert().unwrap_or_default();
        match time[..] {
            [seconds, micros] => Ok(seconds * 1_000_000 + micros),
            _ => Err("a node does not tell its time".into()),
        }
    }

    /// A field of a node's INFO; 0 if there is none.
    pub(super) fn info(&self, node: usize, section: &str, field: &str) -> Result<u64> {
        let text = self.command(node, &["INFO", section])?.into_string().unwrap_or_default();
        let Some(value) = text.lines().find_map(|line| line.strip_prefix(field)) else { return Ok(0) };

        let digits: String = value.chars().take_while(char::is_ascii_digit).collect();
        Ok(digits.parse().unwrap_or(0))
    }

    /// The number of lock requests that a node has executed.
    pub(super) fn requests_run(&self, node: usize) -> Result<u64> {
        self.info(node, "commandstats", "cmdstat_evalsha:calls=")
    }

    /// Sets a node's fencing counter an hour ahead of its clock, which then cannot replace a lost
    /// counter.
    pub(super) fn count_ahead(&self, node: usize) -> Result<()> {
        self.count_ahead_by(node, Duration::from_micros(HOUR_OF_TOKENS))
    }

    pub(super) fn count_ahead_by(&self, node: usize, by: Duration) -> Result<()> {
        let ahead = self.time(node)? + u64::try_from(by.as_micros()).unwrap_or(u64::MAX / 2);
        self.command(node, &["SET", COUNTER, &ahead.to_string(), "PX", "600000"]).map(drop)
    }

    /// Waits until every node has the key of the lock.
    pub(super) fn await_lock_everywhere(&self) -> Result<()> {
        self.eventually("the lock is on every node", || Ok(self.nodes_with_lock()? == self.nodes()))
    }

    /// Acquires and releases the lock, and returns its fencing token.
    pub(super) fn draw_token(&self, locks: &Locks) -> Result<u64> {
        let guard = self.acquire_unrenewed(locks)?;
        let token = token_of(&guard)?;

        // The token counts even if the lock has expired meanwhile.
        block_on(guard.finish());
        Ok(token)
    }

    /// Acquires the lock without renewal.
    pub(super) fn acquire_unrenewed(&self, locks: &Locks) -> Result<LockGuard> {
        let lock = locks.lock(NAME).renew_at_most(Duration::from_nanos(1));
        Ok(block_on(lock.wait_at_most(LIMIT).acquire())?)
    }

    /// Acquires the lock, which is renewed.
    pub(super) fn acquire(&self, locks: &Locks) -> Result<LockGuard> {
        Ok(block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire())?)
    }

    /// Makes one attempt. Returns `None` if the lock is busy or the nodes are unavailable.
    pub(super) fn try_acquire(&self, locks: &Locks) -> Option<LockGuard> {
        block_on(locks.lock(NAME).try_acquire()).ok().flatten()
    }

    /// Tries a lock for a while.
    /// A client without a safeguard is expected to get it, and goes on until the limit.
    pub(super) fn keep_trying(&self, lock: &Lock) -> Option<LockGuard> {
        let timeout = if self.protections == Protections::default() { RIVAL_TIMEOUT } else { LIMIT };
        poll(timeout, || block_on(lock.try_acquire()).ok().flatten(), Option::is_some)
    }

    /// Waits for a condition. A timeout is an error of the scenario, and no finding about the lock.
    pub(super) fn eventually(
        &self,
        what: &'static str,
        condition: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        let is_met = try_eventually(LIMIT, condition)?;
        if !is_met {
            return Err(Unplayed::NotWithin(what).into());
        }
        Ok(())
    }

    /// Lets a client finish its requests, and checks that no key remains.
    pub(super) fn check_no_key_left(&self, locks: &Locks) -> Result {
        block_on(locks.shutdown(LIMIT));

        let left = self.nodes_with_lock()?;
        let nodes = self.nodes();
        bad_if(left > 0, format!("{left} of {nodes} nodes keep a lock that nobody holds, until its TTL ends"))
    }
}

/// Retries the build, because nodes can time out on an overloaded machine.
pub(super) fn build_client(builder: LocksBuilder) -> Result<Locks, BuildError> {
    retry_start(|| block_on(builder.clone().build()))
}

/// Repeats a build or an `init` while too few nodes reply. An `init` is forced, because scenarios
/// run it beside holders on purpose.
pub(super) fn retry_start(mut start: impl FnMut() -> Result<Locks, BuildError>) -> Result<Locks, BuildError> {
    let forced_start = || match start() {
        Err(BuildError::LocksHeld { forced, .. }) => block_on(forced.init()),
        result => result,
    };
    poll(LIMIT, forced_start, |result| {
        !matches!(result, Err(BuildError::NoQuorum { .. } | BuildError::InitIncomplete { .. }))
    })
}

pub(super) fn token_of(guard: &LockGuard) -> Result<u64> {
    let token = guard.fencing_token().ok_or("a lock came without a fencing token")?;
    Ok(token.get())
}

/// The times at which a link has delivered this operation on the lock.
pub(super) fn arrivals(link: &FaultyNode, op: Op) -> Vec<redlock::Instant> {
    link.log().iter().filter(|event| event.op == op && concerns_lock(event)).map(|event| event.at).collect()
}

fn concerns_lock(event: &Event) -> bool {
    event.name.as_ref().is_some_and(|name| name.as_bytes() == NAME.as_bytes())
}

/// Whether a link has delivered an acquire of any lock.
fn has_delivered_acquire(link: &FaultyNode) -> bool {
    link.log().iter().any(|event| event.op == Op::Acquire)
}
