//! The fixture of a scenario: nodes, proxies for three clients, and the actions of clients and operators.

use std::net::Ipv4Addr;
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
use redlock_testkit::support::{LIMIT, LONG, poll, try_eventually};

use super::{Finding, Result, Unplayed, bad};
use crate::fleet::{self, Action, Fleet, FleetError};

pub(super) const NAME: &str = "a";
pub(super) const KEY: &str = "redlock:a";
pub(super) const COUNTER: &str = "#redlock:aux:{redlock:a}";
pub(super) const RECORD: &str = "#redlock:aux:period:{redlock:a}";
/// The start of the list of nodes in a configuration.
const LIST: &str = "nodes = ";
const CLIENTS: usize = 3;
/// The node timeout of a scene that runs on real time.
pub(super) const PATIENCE: Duration = Duration::from_millis(400);
/// The node timeout of a patient scene.
const LONG_PATIENCE: Duration = Duration::from_secs(10);
/// Fencing counters follow the clock, in microseconds.
pub(super) const HOUR_OF_TOKENS: u64 = 3_600_000_000;
/// How long a rival tries a lock that it must not get.
const INSISTS: Duration = Duration::from_secs(1);

/// Healthy nodes, their proxies, and the safeguards of the clients.
#[derive(Debug)]
pub(super) struct Scene {
    // The proxies must be dropped before the fleet.
    network: Network,
    fleet: Box<dyn Fleet>,
    pub(super) protections: Protections,
    ttl: Duration,
    program: PathBuf,
}

impl Scene {
    /// Starts the proxies, and initialises the nodes. `program` is the path of `redlock-chaos`.
    pub(super) fn start(
        fleet: Box<dyn Fleet>,
        ttl: Duration,
        protections: Protections,
        program: &Path,
    ) -> Result<Self> {
        let network = fleet::start_proxies(&*fleet, Ipv4Addr::LOCALHOST, CLIENTS)?;
        let scene = Self { network, fleet, protections, ttl, program: program.to_owned() };
        let builder = scene.builder(0)?.protections(Protections::default());
        drop(patiently(|| block_on(builder.clone().init()))?);
        Ok(scene)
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
        if self.is_patient() { LONG_PATIENCE } else { PATIENCE.min(self.ttl) }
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
        let (ttl, patience) = (self.ttl.as_millis(), self.node_timeout().as_millis());
        let connect =
            if self.is_patient() { format!("connectTimeout = \"{patience}ms\"\n") } else { String::new() };
        format!(
            "{}\nexpiration = \"{ttl}ms\"\nmaxExpiration = \"{ttl}ms\"\nnodeTimeout = \"{patience}ms\"\n{connect}",
            self.fleet.config(&self.network.reached_at(client)),
        )
    }

    /// The builder of a client that reaches all nodes through its proxies.
    pub(super) fn builder(&self, client: usize) -> Result<LocksBuilder> {
        let config = Config::from_toml_str(&self.config(client), Path::new("scenario.toml"))?;
        Ok(config.into_builder()?.protections(self.protections))
    }

    /// The builder of a client that uses only these nodes, as the node set with this number.
    pub(super) fn builder_of(&self, client: usize, nodes: &[usize], number: u64) -> Result<LocksBuilder> {
        let urls = self.urls(client);
        let some: Vec<String> = nodes.iter().filter_map(|&node| urls.get(node).cloned()).collect();
        Ok(self.builder_at(client, &some)?.node_set(number))
    }

    /// A client's builder with these URLs as its nodes.
    pub(super) fn builder_at(&self, client: usize, urls: &[String]) -> Result<LocksBuilder> {
        let list = |line: &str| line.starts_with(LIST).then(|| format!("{LIST}{urls:?}"));
        let config = self.config(client);
        let lines: Vec<String> =
            config.lines().map(|line| list(line).unwrap_or_else(|| line.to_owned())).collect();
        let config = Config::from_toml_str(&lines.join("\n"), Path::new("scenario.toml"))?;
        Ok(config.into_builder()?.protections(self.protections))
    }

    /// The URLs of a client's proxies, with passwords. The list is empty for a store without node URLs.
    pub(super) fn urls(&self, client: usize) -> Vec<String> {
        let config = self.config(client);
        let list = config.lines().find_map(|line| line.strip_prefix(LIST));
        list.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default()
    }

    pub(super) fn locks(&self, client: usize) -> Result<Locks> {
        self.connect(self.builder(client)?)
    }

    /// Builds a client. A patient scene also waits until every node grants to it, because a start needs only a quorum.
    pub(super) fn connect(&self, builder: LocksBuilder) -> Result<Locks> {
        let locks = built(builder)?;
        if self.is_patient() {
            self.eventually("every node grants", || {
                let guard = block_on(locks.lock("ready").wait_at_most(LIMIT).acquire())?;
                let granted = self.with_key("redlock:ready")?;
                block_on(guard.release())?;
                Ok(granted == self.nodes())
            })?;
            // Without this safeguard, the key stays on a node that replied late.
            if self.protections.adopt_stragglers {
                self.eventually("every node has released", || Ok(self.with_key("redlock:ready")? == 0))?;
            }
        }
        Ok(locks)
    }

    /// Waits until a client has a connection to every node.
    pub(super) fn await_connections(&self, locks: &Locks) -> Result<()> {
        self.eventually("the client reaches every node", || {
            Ok(locks.nodes().iter().all(|node| block_on(Arc::clone(node).probe()).is_ok()))
        })
    }

    /// A client's locks over wrapped nodes.
    pub(super) fn locks_over<N: Node>(
        &self,
        client: usize,
        wrap: impl Fn(Arc<dyn Node>) -> Arc<N>,
    ) -> Result<(Locks, Vec<Arc<N>>)> {
        let links: Vec<_> = self.locks(client)?.nodes().iter().cloned().map(wrap).collect();
        // Each acquisition takes one token, so the counter equals the holder's token.
        let builder =
            Locks::builder().protections(self.protections).ttl(self.ttl).max_ttl(self.ttl).handoff(0);
        let builder = links.iter().fold(builder.node_timeout(self.node_timeout()), |builder, link| {
            builder.node(Arc::clone(link) as Arc<dyn Node>)
        });
        Ok((self.connect(builder)?, links))
    }

    /// Builds a client on links that can reorder and duplicate requests, which TCP cannot.
    pub(super) fn locks_over_links(&self, client: usize) -> Result<(Locks, Vec<Arc<FaultyNode>>)> {
        let env = real_env()?;
        let (locks, links) = self.locks_over(client, |node| FaultyNode::new(node, Arc::clone(&env)))?;
        // A node does not see requests that a link delays. It considers them settled until it has sent its first
        // deadline, so this sends one.
        let other = block_on(locks.lock("other").wait_at_most(LIMIT).acquire())?;
        block_on(other.release())?;
        self.eventually("every node was asked", || {
            let asked = |link: &Arc<FaultyNode>| link.log().iter().any(|event| event.op == Op::Acquire);
            Ok(links.iter().all(asked))
        })?;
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
    pub(super) fn lead(&self, client: usize, node: usize, to: usize) {
        self.proxy(client, node).lead_to(&self.fleet.addresses()[to]);
    }

    /// Cuts all proxies of a client in this direction.
    pub(super) fn cut(&self, client: usize, direction: Direction) {
        self.proxies(client).for_each(|proxy| proxy.cut(direction));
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
    pub(super) fn needs(&self, action: Action) -> Result<()> {
        let fleet = self.fleet.kind();
        if self.fleet.can(action) { Ok(()) } else { Err(FleetError::Unsupported { fleet, action }.into()) }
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

    /// Whether a node has the key of the lock.
    pub(super) fn has_lock(&self, node: usize) -> Result<bool> {
        Ok(self.command(node, &["EXISTS", KEY])?.as_u64() == Some(1))
    }

    /// The number of nodes with the lock's key. All nodes must reply.
    pub(super) fn with_lock(&self) -> Result<usize> {
        self.with_key(KEY)
    }

    fn with_key(&self, key: &str) -> Result<usize> {
        (0..self.nodes()).try_fold(0, |count, node| {
            Ok(count + self.fleet.lock_keys(node, "redlock")?.iter().filter(|&found| found == key).count())
        })
    }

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
        let value = text.lines().find_map(|line| line.strip_prefix(field));
        let digits = |value: &str| value.chars().take_while(char::is_ascii_digit).collect::<String>();
        Ok(value.and_then(|value| digits(value).parse().ok()).unwrap_or(0))
    }

    /// The number of lock requests that a node has executed.
    pub(super) fn requests_run(&self, node: usize) -> Result<u64> {
        self.info(node, "commandstats", "cmdstat_evalsha:calls=")
    }

    /// Sets a node's fencing counter an hour ahead of its clock, so that the clock cannot replace a lost counter.
    pub(super) fn count_ahead(&self, node: usize) -> Result<()> {
        self.count_ahead_by(node, Duration::from_micros(HOUR_OF_TOKENS))
    }

    pub(super) fn count_ahead_by(&self, node: usize, by: Duration) -> Result<()> {
        let ahead = self.time(node)? + u64::try_from(by.as_micros()).unwrap_or(u64::MAX / 2);
        self.command(node, &["SET", COUNTER, &ahead.to_string(), "PX", "600000"]).map(drop)
    }

    /// Waits until every node has the key of the lock.
    pub(super) fn await_lock_everywhere(&self) -> Result<()> {
        self.eventually("the lock is on every node", || Ok(self.with_lock()? == self.nodes()))
    }

    pub(super) fn token(&self, locks: &Locks) -> Result<u64> {
        let guard = self.hold(locks)?;
        let token = token_of(&guard)?;
        // The token counts even if the lock has expired meanwhile.
        block_on(guard.finish());
        Ok(token)
    }

    /// Acquires the lock without renewal.
    pub(super) fn hold(&self, locks: &Locks) -> Result<LockGuard> {
        let lock = locks.lock(NAME).renew_at_most(Duration::from_nanos(1));
        Ok(block_on(lock.wait_at_most(LIMIT).acquire())?)
    }

    /// Acquires the lock, which is renewed.
    pub(super) fn acquire(&self, locks: &Locks) -> Result<LockGuard> {
        Ok(block_on(locks.lock(NAME).wait_at_most(LIMIT).acquire())?)
    }

    /// Makes one attempt. Returns `None` if the lock is busy or the nodes are unavailable.
    pub(super) fn take(&self, locks: &Locks) -> Option<LockGuard> {
        block_on(locks.lock(NAME).try_acquire()).ok().flatten()
    }

    /// Tries a lock for a while. A client without a safeguard is expected to get it, and goes on until the limit.
    pub(super) fn insist(&self, lock: &Lock) -> Option<LockGuard> {
        let limit = if self.protections == Protections::default() { INSISTS } else { LIMIT };
        poll(limit, || block_on(lock.try_acquire()).ok().flatten(), Option::is_some)
    }

    pub(super) fn eventually(
        &self,
        what: &'static str,
        condition: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        if try_eventually(LIMIT, condition)? { Ok(()) } else { Err(Unplayed::NotWithin(what).into()) }
    }

    /// Lets a client finish its requests, and checks that no key remains.
    pub(super) fn leaves_nothing(&self, locks: &Locks) -> Result {
        block_on(locks.shutdown(LIMIT));
        match self.with_lock()? {
            0 => Ok(Finding::Good),
            left => bad(format!(
                "{left} of {} nodes keep a lock that nobody holds, until its TTL ends",
                self.nodes()
            )),
        }
    }
}

/// Retries the build, because nodes can time out on an overloaded machine.
pub(super) fn built(builder: LocksBuilder) -> Result<Locks, BuildError> {
    patiently(|| block_on(builder.clone().build()))
}

pub(super) fn patiently(build: impl FnMut() -> Result<Locks, BuildError>) -> Result<Locks, BuildError> {
    poll(LIMIT, build, |built| {
        !matches!(built, Err(BuildError::NoQuorum { .. } | BuildError::InitIncomplete { .. }))
    })
}

pub(super) fn token_of(guard: &LockGuard) -> Result<u64> {
    let token = guard.fencing_token().map(redlock::FencingToken::get);
    token.ok_or_else(|| "a lock came without a fencing token".into())
}

/// The times at which a link has delivered this operation on the lock.
pub(super) fn arrivals(link: &FaultyNode, op: Op) -> Vec<redlock::Instant> {
    let is_it = |event: &Event| {
        event.op == op && event.name.as_ref().is_some_and(|name| name.as_bytes() == NAME.as_bytes())
    };
    link.log().iter().filter(|event| is_it(event)).map(|event| event.at).collect()
}
