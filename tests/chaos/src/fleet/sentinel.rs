//! A Redis master with two replicas and three sentinels.
//! The group is one node, and actions hit its current master.
//!
//! The sentinels tolerate a silent master, except during [`Action::Promote`].
//! Only that action and [`Action::SwitchOver`] change the master.
//! So neither another fault nor a busy machine causes a failover that the history does not show.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{mem, thread};

use fred::types::Value;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisSentinels, RedisServer, redis_is_installed};
use redlock_testkit::network::SentinelGroup;
use redlock_testkit::servers::{configure_sentinels, sentinels};
use redlock_testkit::support::poll;

use super::process::{self, LAG};
use super::text::{failure, server_failure};
use super::{Action, Fleet, FleetError, control, text};

const NAME: &str = RedisSentinels::MASTER_NAME;
/// `down-after-milliseconds` during a failover.
/// A lost lock is harmful only if the failover ends within its TTL.
const DOWN_AFTER: &str = "300";
/// A time in milliseconds that no fault reaches: one day.
const NEVER: &str = "86400000";
/// Speeds up the agreement of the sentinels, and keeps them from pausing for 30 s (TILT) on a busy
/// machine.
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
            return Err(failure("--nodes", detail));
        }
        if !redis_is_installed() {
            return Err(FleetError::NoRedis);
        }

        let group =
            RedisSentinels::start_with(&process::options()).map_err(|error| server_failure(NAME, error))?;
        let program = text::program(&process::info(group.server(0))?);
        let fleet = Self {
            group,
            master: AtomicUsize::new(0),
            replication: Mutex::new(Replication::Running),
            program,
        };
        fleet.set_down_after(NEVER)?;

        // Redis 6.2 lacks the command. Its failovers can take a second longer.
        for sentinel in sentinels(&fleet.group) {
            let _ = sentinel.command(&TIMERS);
        }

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

    fn set_down_after(&self, millis: &str) -> Result<(), FleetError> {
        configure_sentinels(&self.group, "down-after-milliseconds", millis)
            .map_err(|error| server_failure(NAME, error))
    }

    /// Waits until all sentinels name the same master, other than `dead`, and makes it the current
    /// one.
    fn follow_sentinels(&self, dead: Option<&RedisServer>) -> Result<(), FleetError> {
        let index = wait_for("the sentinels did not agree on a master", || {
            let port = self.group.master()?.port();
            if dead.is_some_and(|dead| dead.port() == port) {
                return None;
            }

            self.group.servers().position(|server| server.port() == port)
        })?;

        self.master.store(index, Ordering::SeqCst);
        Ok(())
    }

    fn act_on_master(&self, action: Action) -> Result<(), FleetError> {
        let master = self.master();
        let launches = control::launches(master, action);
        control::act_on_redis(master, action)?;

        // Its command line may be that of a replica.
        if launches {
            master.promote().map_err(|error| server_failure(&master.address(), error))?;
        }
        Ok(())
    }

    fn await_replicas(&self) -> Result<(), FleetError> {
        let port = self.master().port().to_string();
        wait_until("the replicas did not follow the master", || {
            self.replicas().all(|replica| follows(replica, &port))
        })
    }

    fn start_lag(&self) -> Result<(), FleetError> {
        self.await_replicas()?;
        send(self.replicas(), &["CLIENT", "PAUSE", NEVER, "WRITE"])
    }

    /// Orders a failover, and waits until the sentinels have demoted the old master by themselves.
    fn switch_over(&self) -> Result<(), FleetError> {
        self.await_replicas()?;
        let old = self.master();

        // A sentinel refuses while it knows no suitable replica, and gives up a slow promotion.
        wait_for("the sentinels did not begin a failover", || {
            let _ = self.group.fail_over();
            poll(
                SWITCH_TIMEOUT,
                || self.group.master().filter(|new| new.port() != old.port()),
                Option::is_some,
            )
        })?;

        wait_until("the failover did not end", || self.is_settled())?;
        self.follow_sentinels(Some(old))?;
        self.await_replicas()
    }

    /// Kills the master, and waits until the sentinels have replaced it. It then returns as a
    /// replica.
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

        // The sentinels must tolerate a silent master again, even if they have not replaced this
        // one.
        let replaced = self.set_down_after(DOWN_AFTER).and_then(|()| self.follow_sentinels(Some(old)));
        self.set_down_after(NEVER).and(replaced)?;

        // A second failover may have begun in the meantime.
        wait_until("the failover did not end", || self.is_settled())?;
        self.follow_sentinels(Some(old))?;
        old.restart().map_err(|error| server_failure(&old.address(), error))?;

        // The sentinels would do the same, but only after 8 s.
        send(self.replicas(), &["REPLICAOF", "127.0.0.1", &self.master().port().to_string()])
    }

    /// Whether no sentinel is about to promote another server.
    fn is_settled(&self) -> bool {
        sentinels(&self.group).all(has_no_pending_promotion)
    }
}

/// Whether a replica has a working link to the master on this port.
fn follows(replica: &RedisServer, master_port: &str) -> bool {
    let Ok(reply) = replica.command(&["INFO", "replication"]) else { return false };
    let Some(info) = reply.text() else { return false };

    text::field(info, "master_port") == Some(master_port)
        && text::field(info, "master_link_status") == Some("up")
}

fn has_no_pending_promotion(sentinel: &RedisServer) -> bool {
    let Ok(reply) = sentinel.command(&["SENTINEL", "MASTER", NAME]) else { return false };
    let fields = reply.texts();
    let Some(state) = fields.as_chunks::<2>().0.iter().find(|pair| pair[0] == "failover-state") else {
        return true;
    };

    // The promotion is over in these states.
    matches!(state[1].as_str(), "reconf_slaves" | "update_config")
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
        Some(SentinelGroup::of(&self.group))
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
        self.require(action)?;

        // The whole group is node 0, and there is no other.
        text::pick(self, &[()], node)?;

        // A lag lasts only until the next action.
        let mut replication = self.replication.lock().unwrap_or_else(PoisonError::into_inner);
        let before = mem::replace(&mut *replication, Replication::Running);
        if before == Replication::Lagging && action != Action::Promote {
            send(self.replicas(), &["CLIENT", "UNPAUSE"])?;
        }

        match action {
            Action::Lag => {
                self.start_lag()?;
                *replication = Replication::Lagging;
                Ok(())
            }
            Action::Promote => self.fail_over(before),
            Action::SwitchOver => self.switch_over(),
            _ => self.act_on_master(action),
        }
    }

    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        process::lock_keys(text::pick(self, &[self.master()], node)?, prefix)
    }

    fn command(&self, node: usize, command: &[&str]) -> Result<Value, FleetError> {
        process::command_at(text::pick(self, &self.addresses(), node)?, command)
    }
}

fn send<'a>(servers: impl Iterator<Item = &'a RedisServer>, command: &[&str]) -> Result<(), FleetError> {
    for server in servers {
        // A sentinel closes all connections of a server whose role it changes, so one attempt can
        // fail.
        let reply = server.command(command).or_else(|_| server.command(command));
        reply.map_err(|error| server_failure(&server.address(), error))?;
    }
    Ok(())
}

fn wait_until(problem: &str, condition: impl Fn() -> bool) -> Result<(), FleetError> {
    wait_for(problem, || condition().then_some(()))
}

fn wait_for<T>(problem: &str, find: impl Fn() -> Option<T>) -> Result<T, FleetError> {
    poll(TIMEOUT, find, Option::is_some)
        .ok_or_else(|| failure(NAME, &format!("{problem} within {TIMEOUT:?}")))
}
