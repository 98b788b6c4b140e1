//! Nodes that are containers of a Docker engine on this machine.
//!
//! Dropping the fleet removes the containers. If this program is killed, a watchdog process removes
//! them with the `docker` command. Without that command, the next fleet removes them.

mod container;
mod image;
mod watchdog;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fred::types::Value;
use rand::TryRng as _;
use rand::rngs::SysRng;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::free_port;
use redlock_testkit::support::poll;
use testcontainers::bollard::Docker;

use self::container::{Container, Plan};
use self::watchdog::Watchdog;
use super::client::wait;
use super::text::{NOT_RUNNING, STILL_RUNNING, failure};
use super::{Action, Fleet, FleetError, ask, backup, text};

/// The timeout for the engine's reply to a ping.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for a server to accept commands.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_PORT_ATTEMPTS: u32 = 5;

/// Redis servers in containers, each on a port of 127.0.0.1 that stays the same.
///
/// Each server has an AOF in its container, and uses the machine's clock.
pub struct DockerFleet {
    docker: Docker,
    plan: Arc<Plan>,
    nodes: Vec<DockerNode>,
    program: String,
    // This field must be dropped after the containers.
    _watchdog: Option<Watchdog>,
}

struct DockerNode {
    port: u16,
    /// `StartEmpty` replaces the container. `None` if that has failed.
    container: Mutex<Option<Container>>,
}

impl DockerFleet {
    /// Starts the containers. Clients may lock under the library's default prefix.
    ///
    /// Uses the image of `docker-compose.yml` if it exists or can be pulled.
    /// Otherwise builds one from the local server.
    pub fn start(nodes: usize) -> Result<Self, FleetError> {
        if nodes == 0 {
            return Err(fleet_failure("there are none; expected one at least".to_owned()));
        }

        let docker = connect_to_engine()?;
        call_engine(container::remove_abandoned(docker.clone())).map_err(fleet_failure)?;
        let plan = Arc::new(new_plan(&docker).map_err(fleet_failure)?);
        let watchdog = Watchdog::start(&plan.fleet);

        // An error drops and removes the containers that have already started.
        let nodes = (0..nodes).map(|_| DockerNode::start(&docker, &plan)).collect::<Result<Vec<_>, _>>()?;
        let mut fleet = Self { docker, plan, nodes, program: String::new(), _watchdog: watchdog };

        for node in &fleet.nodes {
            fleet.wait_until_ready(node)?;
        }

        let info = fleet.ask(&fleet.nodes[0], &["INFO", "server"])?;
        fleet.program = text::program(&info.into_string().unwrap_or_default());
        Ok(fleet)
    }

    fn ask(&self, node: &DockerNode, command: &[&str]) -> Result<Value, FleetError> {
        let url = format!("redis://default:{}@{}", self.plan.admin, node.address());
        ask(&url, command, COMMAND_TIMEOUT).map_err(|detail| node.failure(&detail))
    }

    fn wait_until_ready(&self, node: &DockerNode) -> Result<(), FleetError> {
        poll(START_TIMEOUT, || self.ask(node, &["PING"]), Result::is_ok).map(drop)
    }

    fn perform(&self, node: &DockerNode, action: Action) -> Result<(), FleetError> {
        // The mutex stays locked until the action is done.
        let mut slot = node.container();
        let docker = self.docker.clone();
        let id = slot.as_ref().map(Container::id);
        let state = match id.clone() {
            Some(id) => node.call_engine(container::state(docker.clone(), id))?,
            None => container::State::default(),
        };

        match (action, id) {
            (Action::Kill, Some(id)) if state.running => node.call_engine(container::kill(docker, id)),
            (Action::Kill, _) => Ok(()),

            (Action::Start, _) if state.running => Ok(()),
            (Action::Start, Some(id)) => {
                node.call_engine(container::start(docker, id))?;
                self.wait_until_ready(node)
            }
            (Action::StartEmpty, _) if state.running => Err(node.failure(STILL_RUNNING)),
            (Action::Start | Action::StartEmpty, _) => {
                // Removing the container deletes its files.
                drop(slot.take());
                let created = Container::create(&self.plan, node.port);
                *slot = Some(created.map_err(|detail| node.failure(&detail))?);
                self.wait_until_ready(node)
            }

            (Action::Pause | Action::Resume, _) if !state.running => Err(node.failure(NOT_RUNNING)),
            (Action::Pause, Some(id)) if !state.paused => node.call_engine(container::pause(docker, id)),
            (Action::Resume, Some(id)) if state.paused => node.call_engine(container::resume(docker, id)),
            (Action::Pause | Action::Resume, _) => Ok(()),

            (Action::Flush, _) => self.ask(node, &["FLUSHALL"]).map(drop),
            (Action::Fill, _) => self.ask(node, &text::FILL).map(drop),
            (Action::Free, _) => self.ask(node, &text::FREE).map(drop),
            (Action::BackUp, _) => {
                backup::take(&node.address(), Some(&self.plan.admin)).map_err(|detail| node.failure(&detail))
            }

            (action, _) => Err(FleetError::Unsupported { fleet: self.kind(), action }),
        }
    }
}

impl Fleet for DockerFleet {
    fn kind(&self) -> &'static str {
        "docker"
    }

    fn server(&self) -> String {
        let image = &self.plan.image;
        format!("{} in containers of {image}", self.program)
    }

    fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(DockerNode::address).collect()
    }

    fn redis_urls(&self, reached_at: &[String]) -> Option<Vec<String>> {
        let password = &self.plan.admin;
        Some(reached_at.iter().map(|address| format!("redis://default:{password}@{address}")).collect())
    }

    fn config(&self, reached_at: &[String]) -> String {
        let password = &self.plan.locker;
        let addresses = reached_at.iter().take(self.nodes.len());
        let urls: Vec<_> = addresses.map(|address| format!("redis://locker:{password}@{address}")).collect();
        text::config(&urls, RedisConfig::DEFAULT_PREFIX)
    }

    fn actions(&self) -> Vec<Action> {
        use Action::*;
        vec![Kill, Start, StartEmpty, Pause, Resume, Flush, BackUp, Fill, Free]
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        self.perform(text::pick(self, &self.nodes, node)?, action)
    }

    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        let node = text::pick(self, &self.nodes, node)?;
        let keys = self.ask(node, &["KEYS", "*"])?;
        let mut keys: Vec<String> =
            keys.convert().map_err(|error| node.failure(&format!("KEYS: {error}")))?;

        keys.retain(|key| text::is_lock_key(key, prefix));
        keys.sort_unstable();
        Ok(keys)
    }

    fn command(&self, node: usize, command: &[&str]) -> Result<Value, FleetError> {
        self.ask(text::pick(self, &self.nodes, node)?, command)
    }
}

impl DockerNode {
    fn start(docker: &Docker, plan: &Arc<Plan>) -> Result<Self, FleetError> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let port =
                free_port("127.0.0.1").map_err(|error| fleet_failure(format!("no port is free: {error}")))?;
            let detail = match Container::create(plan, port) {
                Ok(container) => return Ok(Self { port, container: Mutex::new(Some(container)) }),
                Err(detail) => detail,
            };

            // The container that could not be started is still there.
            call_engine(container::remove_unstarted(docker.clone(), plan.fleet.clone()))
                .map_err(fleet_failure)?;
            // Another process may have taken the port in the meantime.
            let is_port_taken = detail.contains("already");
            if attempts == MAX_PORT_ATTEMPTS || !is_port_taken {
                return Err(failure(&format!("127.0.0.1:{port}"), &detail));
            }
        }
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn container(&self) -> MutexGuard<'_, Option<Container>> {
        self.container.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a request that concerns this node.
    fn call_engine<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Result<T, FleetError> {
        call_engine(request).map_err(|detail| self.failure(&detail))
    }

    fn failure(&self, detail: &str) -> FleetError {
        failure(&self.address(), detail)
    }
}

impl fmt::Debug for DockerFleet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DockerFleet").field("addresses", &self.addresses()).finish_non_exhaustive()
    }
}

/// Connects to the engine at `DOCKER_HOST` or at the default socket, and pings it.
fn connect_to_engine() -> Result<Docker, FleetError> {
    let connected = call_engine(async {
        match tokio::time::timeout(ENGINE_TIMEOUT, connect_and_ping()).await {
            Ok(result) => result,
            Err(_) => Err(format!("no answer within {ENGINE_TIMEOUT:?}")),
        }
    });
    connected.map_err(|detail| FleetError::NoDocker { detail })
}

async fn connect_and_ping() -> Result<Docker, String> {
    let docker = testcontainers::core::client::docker_client_instance().await;
    let docker = docker.map_err(|error| error.to_string())?;

    docker.ping().await.map_err(|error| error.to_string())?;
    Ok(docker)
}

/// Waits for a request to the engine. Merges its error with the error of waiting for it.
fn call_engine<T: Send + 'static>(
    request: impl Future<Output = Result<T, String>> + Send + 'static,
) -> Result<T, String> {
    wait(request)?
}

fn new_plan(docker: &Docker) -> Result<Plan, String> {
    Ok(Plan {
        image: call_engine(image::find_or_build(docker.clone()))?,
        admin: new_password()?,
        locker: new_password()?,
        rights: super::process::rights(),
        // A unique label, which is not secret.
        fleet: new_password()?,
    })
}

/// Returns 160 random bits in hexadecimal, which needs no escaping in a URL.
fn new_password() -> Result<String, String> {
    let mut bytes = [0; 20];
    SysRng.try_fill_bytes(&mut bytes).map_err(|error| format!("no random bits: {error}"))?;
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}

fn fleet_failure(detail: String) -> FleetError {
    FleetError::Failed { node: "the containers".to_owned(), detail }
}
