//! A Redis master with two replicas and three sentinels. The group is one node, and actions hit its current master.
//!
//! The sentinels are patient except during [`Action::Promote`] and [`Action::SwitchOver`]. So neither another fault nor a busy machine causes
//! a failover that the history does not show.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{mem, thread};

use fred::types::Value;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisSentinels, RedisServer, ServerError, redis_is_installed};
use redlock_testkit::network::SentinelGroup;
use redlock_testkit::support::poll;

use super::process::{self, COMMAND_TIMEOUT, LAG};
use super::text::{FILL, FREE, RUNS, failed, not_done};
use super::{Action, Fleet, FleetError, ask, backup, text};

const NAME: &str = RedisSentinels::MASTER_NAME;
/// `down-after-milliseconds` during a failover. A lost lock is harmful only if the failover ends within its TTL.
const DOWN_AFTER: &str = "300";
/// A time in milliseconds that no fault reaches: one day.
const NEVER: &str = "86400000";
/// Speeds up the agreement of the sentinels, and keeps them from pausing for 30 s (TILT) on a busy machine.
const TIMERS: [&str; 6] = ["SENTINEL", "DEBUG", "ask-period", "50", "tilt-trigger", NEVER];
/// Leaves room for several elections, and for the TILT mode of Redis 6.2.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The time after which a planned failover is ordered again.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct SentinelFleet {
    group: RedisSentinels,
    /// The index of the current master among the servers.
    master: AtomicUsize,
    /// An action holds this mutex until it is done.
    replication: Mutex<Replication>,
    program: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replication {
    Running,
    /// The replicas keep their connections to the master, but apply none of its writes.
    Lagging,
}

impl SentinelFleet {
    pub fn start(nodes: usize) -> Result<Self, FleetError> {
        if nodes != 1 {
            let detail =
                "the fleet `sentinel` is one master with two replicas and three sentinels; omit this option";
            return Err(not_done("--nodes", detail));
        }
        if !redis_is_installed() {
            return Err(FleetError::NoRedis);
        }
        let group = RedisSentinels::start_with(&process::options(RedisConfig::DEFAULT_PREFIX))
            .map_err(|error| failed(NAME, error))?;
        let program = text::program(&process::info(group.server(0))?);
        let (master, replication) = (AtomicUsize::new(0), Mutex::new(Replication::Running));
        let fleet = Self { group, master, replication, program };
        fleet.set_down_after(NEVER)?;
        // Redis 6.2 lacks the command. Its failovers can take a second longer.
        fleet.sentinel_servers().for_each(|sentinel| drop(sentinel.command(&TIMERS)));
        fleet.follow_sentinels(None)?;
        Ok(fleet)
    }

    fn master(&self) -> &RedisServer {
        self.group.server(self.master.load(Ordering::SeqCst))
    }

    fn replicas(&self) -> impl Iterator<Item = &RedisServer> {
        let master = self.master().port();
        self.group.servers().filter(move |server| server.port() != master)
    }

    fn sentinel_servers(&self) -> impl Iterator<Item = &RedisServer> {
        (0..self.group.sentinel_addresses().len()).map(|index| self.group.sentinel(index))
    }

    fn set_down_after(&self, millis: &str) -> Result<(), FleetError> {
        send(self.sentinel_servers(), &["SENTINEL", "SET", NAME, "down-after-milliseconds", millis])
    }

    /// Waits until all sentinels name the same master, other than `dead`, and makes it the current one.
    fn follow_sentinels(&self, dead: Option<&RedisServer>) -> Result<(), FleetError> {
        let index = wait_for("the sentinels did not agree on a master", || {
            let port = self.group.master()?.port();
            let index = self.group.servers().position(|server| server.port() == port);
            index.filter(|_| dead.is_none_or(|dead| dead.port() != port))
        })?;
        self.master.store(index, Ordering::SeqCst);
        Ok(())
    }

    /// Restarts the master with its files. Its command line may be that of a replica.
    fn restart_master(&self) -> Result<(), ServerError> {
        self.master().restart().and_then(|()| self.master().promote())
    }

    fn await_replicas(&self) -> Result<(), FleetError> {
        let port = self.master().port().to_string();
        let is_in_sync = |replica: &RedisServer| {
            let info = replica.command(&["INFO", "replication"]).ok();
            let field = |name| text::field(info.as_ref()?.text()?, name);
            field("master_port") == Some(&port) && field("master_link_status") == Some("up")
        };
        wait_for("the replicas did not follow the master", || self.replicas().all(is_in_sync).then_some(()))
    }

    fn start_lag(&self) -> Result<(), FleetError> {
        self.await_replicas()?;
        send(self.replicas(), &["CLIENT", "PAUSE", NEVER, "WRITE"])
    }

    /// Orders a failover, and waits until the sentinels have demoted the old master by themselves.
    fn switch_over(&self) -> Result<(), FleetError> {
        self.await_replicas()?;
        let old = self.master();
        // A sentinel refuses while it knows no suitable replica, and gives up if the promotion takes too long.
        wait_for("the sentinels did not begin a failover", || {
            let _ = self.group.fail_over();
            poll(
                SWITCH_TIMEOUT,
                || self.group.master().filter(|new| new.port() != old.port()),
                Option::is_some,
            )
        })?;
        wait_for("the failover did not end", || self.is_settled().then_some(()))?;
        self.follow_sentinels(Some(old))?;
        self.await_replicas()
    }

    /// Kills the master, and waits until the sentinels have replaced it. It then returns as a replica.
    fn fail_over(&self, replication: Replication) -> Result<(), FleetError> {
        if replication == Replication::Running {
            self.start_lag()?;
            thread::sleep(LAG);
        }
        let old = self.master();
        old.kill();
        // Closing the connection discards the writes that a replica has received but not applied.
        let discarded = send(self.replicas(), &["CLIENT", "KILL", "TYPE", "master"]);
        send(self.replicas(), &["CLIENT", "UNPAUSE"]).and(discarded)?;
        let replaced = self.set_down_after(DOWN_AFTER).and_then(|()| self.follow_sentinels(Some(old)));
        self.set_down_after(NEVER).and(replaced)?;
        // A second failover may have begun before the sentinels became patient again.
        wait_for("the failover did not end", || self.is_settled().then_some(()))?;
        self.follow_sentinels(Some(old))?;
        old.restart().map_err(|error| failed(&old.address(), error))?;
        // The sentinels would do the same, but only after 8 s.
        send(self.replicas(), &["REPLICAOF", "127.0.0.1", &self.master().port().to_string()])
    }

    /// Whether no sentinel is about to promote another server.
    fn is_settled(&self) -> bool {
        let is_settled = |sentinel: &RedisServer| {
            let fields = sentinel.command(&["SENTINEL", "MASTER", NAME]).ok()?.texts();
            let state = fields.chunks_exact(2).find(|pair| pair[0] == "failover-state");
            // The promotion is over in these states.
            Some(state.is_none_or(|pair| matches!(pair[1].as_str(), "reconf_slaves" | "update_config")))
        };
        self.sentinel_servers().all(|sentinel| is_settled(sentinel) == Some(true))
    }
}

impl Fleet for SentinelFleet {
    fn kind(&self) -> &'static str {
        "sentinel"
    }

    fn server(&self) -> String {
        format!("{} with 2 replicas and 3 sentinels", self.program)
    }

    fn addresses(&self) -> Vec<String> {
        vec![self.master().address()]
    }

    fn sentinels(&self) -> Option<SentinelGroup> {
        let address = |server: &RedisServer| SocketAddr::from((Ipv4Addr::LOCALHOST, server.port()));
        Some(SentinelGroup {
            master_name: NAME.to_owned(),
            servers: self.group.servers().map(address).collect(),
            sentinels: self.sentinel_servers().map(address).collect(),
        })
    }

    fn config(&self, reached_at: &[String]) -> String {
        let table = text::table("redis", "addrs", reached_at, RedisConfig::DEFAULT_PREFIX);
        format!("{table}masterName = \"{NAME}\"\nrestartGuard = true\n")
    }

    fn actions(&self) -> Vec<Action> {
        use Action::*;
        vec![Kill, Start, StartEmpty, Pause, Resume, Flush, Lag, Promote, SwitchOver, BackUp, Fill, Free]
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        text::pick(self, &[()], node)?;
        let mut replication = self.replication.lock().unwrap_or_else(PoisonError::into_inner);
        let before = mem::replace(&mut *replication, Replication::Running);
        if before == Replication::Lagging && action != Action::Promote {
            send(self.replicas(), &["CLIENT", "UNPAUSE"])?;
        }
        let (master, address) = (self.master(), self.master().address());
        let done = match action {
            Action::Kill => {
                master.kill();
                Ok(())
            }
            Action::Start if master.is_running() => Ok(()),
            Action::Start => self.restart_master(),
            Action::StartEmpty if master.is_running() => return Err(not_done(&address, RUNS)),
            Action::StartEmpty => {
                process::remove_files(master.directory())
                    .map_err(|error| not_done(&address, &format!("cannot remove its files: {error}")))?;
                self.restart_master()
            }
            Action::Pause => master.pause(),
            Action::Resume => master.resume(),
            Action::Flush => master.command(&["FLUSHALL"]).map(drop),
            Action::Fill => master.command(&FILL).map(drop),
            Action::Free => master.command(&FREE).map(drop),
            Action::BackUp => {
                return backup::take(&address, None).map_err(|detail| not_done(&address, &detail));
            }
            Action::Lag => return self.start_lag().map(|()| *replication = Replication::Lagging),
            Action::Promote => return self.fail_over(before),
            Action::SwitchOver => return self.switch_over(),
            action => return Err(FleetError::Unsupported { fleet: self.kind(), action }),
        };
        done.map_err(|error| failed(&address, error))
    }

    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        let master = *text::pick(self, &[self.master()], node)?;
        let mut keys = master.lock_keys().map_err(|error| failed(&master.address(), error))?;
        keys.retain(|key| text::is_lock_key(key, prefix));
        Ok(keys)
    }

    fn command(&self, node: usize, command: &[&str]) -> Result<Value, FleetError> {
        let address = text::pick(self, &[self.master()], node)?.address();
        ask(&format!("redis://{address}"), command, COMMAND_TIMEOUT)
            .map_err(|detail| not_done(&address, &detail))
    }
}

fn send<'a>(mut servers: impl Iterator<Item = &'a RedisServer>, command: &[&str]) -> Result<(), FleetError> {
    // A sentinel closes all connections of a server whose role it changes, so one attempt can fail.
    servers.try_for_each(|server| {
        let reply = server.command(command).or_else(|_| server.command(command));
        reply.map(drop).map_err(|error| failed(&server.address(), error))
    })
}

fn wait_for<T>(problem: &str, find: impl Fn() -> Option<T>) -> Result<T, FleetError> {
    poll(TIMEOUT, find, Option::is_some)
        .ok_or_else(|| not_done(NAME, &format!("{problem} within {TIMEOUT:?}")))
}
