//! Nodes that are memcached processes on loopback.

use std::time::SystemTime;

use percent_encoding::percent_decode_str;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{ClockStep, MemcachedServer};
use redlock_testkit::network::Protocol;

use super::{Action, CLOCK_STEPS, Fleet, FleetError, text};

/// Local memcached processes, which always start empty.
#[derive(Debug)]
pub struct MemcachedFleet {
    nodes: Vec<MemcachedServer>,
    program: String,
}

impl MemcachedFleet {
    pub fn start(nodes: usize) -> Result<Self, FleetError> {
        let mut options = MemcachedServer::options();
        if let Some(shim) = redlock_testkit::try_clock_shim() {
            options = options.clock_shim(shim);
        }

        let started: Result<Vec<_>, _> = (0..nodes).map(|_| options.start()).collect();
        let nodes = started.map_err(|error| text::server_failure("the nodes", error))?;
        let Some(first) = nodes.first() else {
            return Err(text::failure("the nodes", "there are none; expected one at least"));
        };

        let version = send(first, "version")?;
        let program = format!("memcached {}", version.trim_start_matches("VERSION").trim());
        Ok(Self { nodes, program })
    }
}

impl Fleet for MemcachedFleet {
    fn kind(&self) -> &'static str {
        "memcached"
    }

    fn server(&self) -> String {
        self.program.clone()
    }

    fn protocol(&self) -> Option<Protocol> {
        Some(Protocol::Bytes)
    }

    fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(MemcachedServer::address).collect()
    }

    fn config(&self, reached_at: &[String]) -> String {
        let urls: Vec<_> = reached_at.iter().map(|address| format!("memcached://{address}")).collect();
        text::config(&urls, RedisConfig::DEFAULT_PREFIX)
    }

    fn actions(&self) -> Vec<Action> {
        use Action::{Flush, Kill, Pause, Resume, Start, StartEmpty};

        let mut actions = vec![Kill, Start, StartEmpty, Pause, Resume, Flush];
        if redlock_testkit::try_clock_shim().is_some() {
            actions.extend(CLOCK_STEPS);
        }
        actions
    }

    fn act(&self, node: usize, action: Action) -> Result<(), FleetError> {
        let server = text::pick(self, &self.nodes, node)?;

        let result = match action {
            Action::Kill => {
                server.kill();
                Ok(())
            }
            Action::Start if server.is_running() => Ok(()),
            Action::StartEmpty if server.is_running() => {
                return Err(text::failure(&server.address(), text::STILL_RUNNING));
            }
            Action::Start | Action::StartEmpty => server.restart(),
            Action::Pause => server.pause(),
            Action::Resume => server.resume(),
            Action::Flush => return send(server, "flush_all").map(drop),
            Action::ClockForward(by) => server.step_clock(ClockStep::Forward(by)),
            Action::ClockBack(by) => server.step_clock(ClockStep::Back(by)),
            Action::ClockRight => server.set_clock(SystemTime::now()),
            _ => return Err(FleetError::Unsupported { fleet: self.kind(), action }),
        };
        result.map_err(|error| text::server_failure(&server.address(), error))
    }

    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        let server = text::pick(self, &self.nodes, node)?;

        // Each line is an unexpired item: `key=KEY exp=...`.
        let dump = server
            .talk("lru_crawler metadump all\r\n", "END\r\n")
            .map_err(|error| text::server_failure(&server.address(), error))?;
        if !dump.ends_with("END\r\n") {
            let detail = format!("it does not list its keys: {}", dump.trim());
            return Err(text::failure(&server.address(), &detail));
        }

        let keys = dump.lines().filter_map(|line| line.strip_prefix("key=")?.split(' ').next());
        let mut keys: Vec<_> =
            keys.map(|key| percent_decode_str(key).decode_utf8_lossy().into_owned()).collect();
        keys.retain(|key| text::is_lock_key(key, prefix));
        keys.sort_unstable();
        Ok(keys)
    }
}

/// Sends a command of one line, and returns its reply.
fn send(server: &MemcachedServer, command: &str) -> Result<String, FleetError> {
    let reply = server.talk(&format!("{command}\r\n"), "\r\n");
    reply.map_err(|error| text::server_failure(&server.address(), error))
}
