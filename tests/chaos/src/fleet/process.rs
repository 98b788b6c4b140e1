//! Redis processes on loopback, each with an AOF and its own wall clock.

mod sampler;
mod written;

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use fred::types::Value;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{
    ClockStep, RedisFleet, RedisOptions, RedisServer, ServerError, redis_is_installed,
};

use self::sampler::Sampler;
use self::written::AofSamples;
use super::text::{failure, server_failure};
use super::{Action, CLOCK_STEPS, Fleet, FleetError, ask, control, text};

/// The time for which a replica misses writes before a promotion without [`Action::Lag`].
pub(super) const LAG: Duration = Duration::from_millis(300);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Local `redis-server` or `valkey-server` processes.
///
/// Each server appends a write to its AOF before it replies.
/// With the clock shim, each has its own wall clock.
#[derive(Debug)]
pub struct ProcessFleet {
    nodes: Vec<ProcessNode>,
    addresses: Vec<String>,
    program: String,
    actions: Vec<Action>,
    // Dropping the sampler stops its thread.
    _sampler: Sampler,
}

/// One node. Its mutexes stay locked during an action.
#[derive(Debug)]
struct ProcessNode {
    /// A promotion replaces the server.
    server: Mutex<RedisServer>,
    replica: Mutex<Option<RedisServer>>,
    /// The replica that the next promotion uses.
    lagging: Mutex<Option<RedisServer>>,
    written: Arc<Mutex<AofSamples>>,
}

impl ProcessFleet {
    /// Starts the servers. Clients may lock under the library's default prefix.
    pub fn start(nodes: usize) -> Result<Self, FleetError> {
        if !redis_is_installed() {
            return Err(FleetError::NoRedis);
        }

        let shim = redlock_testkit::try_clock_shim();
        let mut options = options();
        if let Some(shim) = shim {
            options = options.clock_shim(shim);
        }

        let fleet =
            RedisFleet::start_with(nodes, &options).map_err(|error| server_failure("the nodes", error))?;
        let info = match fleet.iter().next() {
            Some(server) => info(server)?,
            None => return Err(failure("the nodes", "there are none; expected one at least")),
        };

        let addresses = fleet.iter().map(RedisServer::address).collect();
        let nodes = fleet.into_iter().map(ProcessNode::new).collect::<Result<Vec<_>, _>>()?;
        let sampler = Sampler::start(nodes.iter().map(|node| Arc::clone(&node.written)).collect())
            .map_err(|error| io_failure("the nodes", "start the thread that watches their logs", &error))?;

        Ok(Self {
            nodes,
            addresses,
            program: text::program(&info),
            actions: actions(&info, shim),
            _sampler: sampler,
        })
    }
}

impl Fleet for ProcessFleet {
    fn kind(&self) -> &'static str {
        "process"
    }

    fn server(&self) -> String {
        self.program.clone()
    }

    fn addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    fn redis_urls(&self, reached_at: &[String]) -> Option<Vec<String>> {
        Some(reached_at.iter().map(|address| format!("redis://{address}")).collect())
    }

    fn config(&self, reached_at: &[String]) -> String {
        let mut urls = Vec::new();
        for (node, address) in self.nodes.iter().zip(reached_at) {
            urls.push(text::redirected(&node.server().url(), address));
        }

        text::config(&urls, RedisConfig::DEFAULT_PREFIX)
    }

    fn actions(&self) -> Vec<Action> {
        self.actions.clone()
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        self.require(action)?;
        text::pick(self, &self.nodes, node)?.act(action)
    }

    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        lock_keys(&text::pick(self, &self.nodes, node)?.server(), prefix)
    }

    fn command(&self, node: usize, command: &[&str]) -> Result<Value, FleetError> {
        // Uses only the address, because an action may hold the server's mutex.
        let address = text::pick(self, &self.addresses, node)?;
        command_at(address, command)
    }
}

impl ProcessNode {
    fn new(server: RedisServer) -> Result<Self, FleetError> {
        let written = first_sample(&server)?;
        let written = Arc::new(Mutex::new(written));
        Ok(Self { server: Mutex::new(server), replica: Mutex::default(), lagging: Mutex::default(), written })
    }

    fn server(&self) -> MutexGuard<'_, RedisServer> {
        self.server.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn replica(&self) -> MutexGuard<'_, Option<RedisServer>> {
        self.replica.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lagging(&self) -> MutexGuard<'_, Option<RedisServer>> {
        self.lagging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn written(&self) -> MutexGuard<'_, AofSamples> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn act(&self, action: Action) -> Result<(), FleetError> {
        let mut server = self.server();
        let address = server.address();

        // A lagging replica serves only a promotion that follows directly.
        let mut lagging = self.lagging().take();
        if action != Action::Promote {
            lagging = None;
        }

        let result = match action {
            Action::LosePower => return self.lose_power(&server),
            Action::Lag => self.lag(&server),
            Action::Promote => return self.promote(&mut server, lagging),
            Action::Attach => self.attach(&server),
            Action::Detach => {
                drop(self.replica().take());
                Ok(())
            }
            Action::ClockForward(by) => server.step_clock(ClockStep::Forward(by)),
            Action::ClockBack(by) => server.step_clock(ClockStep::Back(by)),
            Action::ClockRight => server.set_clock(SystemTime::now()),
            Action::ClockRate(ppm) => server.slew_clock(ppm),
            _ if control::launches(&*server, action) => return self.launch(&server, action),
            _ => return control::act_on_redis(&server, action),
        };
        result.map_err(|error| server_failure(&address, error))
    }

    fn lag(&self, server: &RedisServer) -> Result<(), ServerError> {
        let replica = start_lagging(server)?;
        *self.lagging() = Some(replica);
        Ok(())
    }

    fn attach(&self, server: &RedisServer) -> Result<(), ServerError> {
        let replica = server.start_replica()?;
        *self.replica() = Some(replica);
        Ok(())
    }

    fn lose_power(&self, server: &RedisServer) -> Result<(), FleetError> {
        server.kill();

        let truncated = self.written().lose(Instant::now());
        truncated.map_err(|error| io_failure(&server.address(), "change its files", &error))?;
        self.launch(server, Action::Start)
    }

    /// Starts a dead node, and begins its samples again.
    fn launch(&self, server: &RedisServer, action: Action) -> Result<(), FleetError> {
        let mut written = self.written();
        control::act(server, action)?;
        *written = first_sample(server)?;
        Ok(())
    }

    /// Kills the node. The process of a lagging replica then listens at its address.
    fn promote(&self, server: &mut RedisServer, lagging: Option<RedisServer>) -> Result<(), FleetError> {
        let address = server.address();
        let replica =
            replace_with_replica(server, lagging).map_err(|error| server_failure(&address, error))?;

        let mut written = self.written();
        *written = first_sample(&replica)?;
        *server = replica;
        Ok(())
    }
}

/// Returns the replica that has taken the server's place. Starts one if none is lagging yet.
fn replace_with_replica(
    server: &RedisServer,
    lagging: Option<RedisServer>,
) -> Result<RedisServer, ServerError> {
    let replica = match lagging {
        Some(replica) => replica,
        None => {
            let replica = start_lagging(server)?;
            thread::sleep(LAG);
            replica
        }
    };

    replica.take_place_of(server)?;
    Ok(replica)
}

/// Starts a replica, and makes it a master as soon as it has the data, so that it misses all
/// further writes.
fn start_lagging(server: &RedisServer) -> Result<RedisServer, ServerError> {
    let replica = server.start_replica()?;
    replica.promote()?;
    Ok(replica)
}

/// The permissions of the clients' user. Periodic jobs need `+scan`.
pub(super) fn rights() -> String {
    RedisConfig::new("localhost").restart_guard(true).acl_rule() + " +scan"
}

pub(super) fn options() -> RedisOptions {
    RedisServer::options()
        .persistent()
        .rights(rights())
        // With `everysec`, Redis buffers acknowledged writes during a sync, and a kill would lose
        // them.
        .arg("--appendfsync", "no")
        // The module `written` needs an AOF that only grows.
        .arg("--auto-aof-rewrite-percentage", "0")
        .arg("--repl-diskless-sync-delay", "0")
}

fn actions(info: &str, shim: Option<&Path>) -> Vec<Action> {
    use Action::*;

    let mut actions =
        vec![Kill, Start, StartEmpty, LosePower, Pause, Resume, Flush, Attach, Detach, BackUp, Fill, Free];
    // Before version 7, Redis cannot change its port at run time.
    if major_version(info).is_some_and(|major| major >= 7) {
        actions.extend([Lag, Promote]);
    }
    if shim.is_some() {
        actions.extend(CLOCK_STEPS);
        actions.push(ClockRate(0));
    }
    actions
}

fn major_version(info: &str) -> Option<u32> {
    let version = text::field(info, "redis_version")?;
    version.split('.').next()?.parse().ok()
}

pub(super) fn info(server: &RedisServer) -> Result<String, FleetError> {
    let info =
        server.command(&["INFO", "server"]).map_err(|error| server_failure(&server.address(), error))?;
    Ok(info.text().unwrap_or_default().to_owned())
}

fn first_sample(server: &RedisServer) -> Result<AofSamples, FleetError> {
    AofSamples::begin(server.directory(), Instant::now())
        .map_err(|error| io_failure(&server.address(), "look at its log", &error))
}

pub(super) fn lock_keys(server: &RedisServer, prefix: &str) -> Result<Vec<String>, FleetError> {
    let mut keys = server.lock_keys().map_err(|error| server_failure(&server.address(), error))?;
    keys.retain(|key| text::is_lock_key(key, prefix));
    Ok(keys)
}

/// Sends a command as the default user.
pub(super) fn command_at(address: &str, command: &[&str]) -> Result<Value, FleetError> {
    ask(&format!("redis://{address}"), command, COMMAND_TIMEOUT).map_err(|detail| failure(address, &detail))
}

fn io_failure(node: &str, what: &str, error: &io::Error) -> FleetError {
    failure(node, &format!("cannot {what}: {error}"))
}
