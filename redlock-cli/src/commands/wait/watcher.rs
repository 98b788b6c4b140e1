//! Runs a client beside the nodes, and checks them.
//!
//! The client's monitor starts and ends quarantines, as in any program. This module writes nothing
//! itself.

use std::time::Duration;

use redlock::node::MemoryStatus;
use redlock::{BuildError, Locks, LocksBuilder, Readiness};
use tokio::task::JoinSet;

use super::state::FleetState;
use crate::exit::CliError;
use crate::readiness::is_foreign;
use crate::{source, start};

const STALE_NAME: &str = "two nodes point to the same server; after a restart, a host name can be stale for \
    up to a minute, so do not change anything yet";

pub(super) struct Watcher {
    builder: LocksBuilder,
    /// Whether the client reads the longest TTL from the nodes.
    reads_max_ttl: bool,
    client: Option<Locks>,
    max_ttl: Duration,
    /// Whether the latest check has found two nodes on one server.
    has_same_server: bool,
}

impl Watcher {
    pub(super) fn new(builder: LocksBuilder, reads_max_ttl: bool) -> Self {
        Self { builder, reads_max_ttl, client: None, max_ttl: Duration::ZERO, has_same_server: false }
    }

    pub(super) fn client(&self) -> Option<&Locks> {
        self.client.as_ref()
    }

    /// The longest TTL of the latest client. Zero if none has started.
    pub(super) fn max_ttl(&self) -> Duration {
        self.max_ttl
    }

    /// Inspects every node. The result is only ready if both the running client and new connections
    /// find it so: the client has watched the clocks, but may still have the marker of a process
    /// that has ended.
    pub(super) async fn check(&mut self) -> Result<FleetState, CliError> {
        // Nodes that were down at the start may have come back with another maxExpiration. A new
        // client reads it.
        if self.client.as_ref().is_some_and(|client| source::count_other_max_ttl(client) > 0) {
            self.client = None;
        }

        let current = self.client.take();
        let mut warnings = Vec::new();
        let mut early_check = JoinSet::new();
        let client = match current {
            Some(client) => client,
            None => {
                let is_guessed = self.reads_max_ttl && self.have_no_markers().await?;

                // A client that starts now has no outdated markers, so the check can run during its start.
                early_check.spawn(check_anew(self.builder.clone()));
                let built = tokio::select! {
                    biased;
                    built = self.builder.clone().start_without_quorum().build() => built,
                    // The user should see the reason for a long start.
                    _ = start::same_server_after(&self.builder, Duration::ZERO), if !self.has_same_server => {
                        let fleet = check_anew(self.builder.clone()).await?;
                        return Ok(self.defer_same_server(fleet));
                    }
                };
                match built.map_err(CliError::from) {
                    Ok(client) => {
                        if is_guessed {
                            warnings.push(guessed(client.max_ttl()));
                        }
                        client
                    }
                    Err(CliError::Misconfigured(refusal)) => {
                        return Ok(FleetState {
                            refusal: Some(refusal),
                            ..check_anew(self.builder.clone()).await?
                        });
                    }
                    Err(error) => return Err(error),
                }
            }
        };

        // A check that has ended during a slow start is outdated.
        drop(early_check.try_join_next());

        self.max_ttl = client.max_ttl();
        let client = self.client.insert(client);

        let report = client.preflight().await;
        let mut fleet = FleetState::new(client.nodes(), &report);
        if fleet.is_ready() {
            fleet = match early_check.join_next().await {
                Some(Ok(Ok(early))) if early.is_ready() => early,
                // The client may have admitted a node since.
                _ => check_anew(self.builder.clone()).await?,
            };
        } else if fleet.refusal.is_none() {
            fleet.refusal = self.refusal_of_list(&report.readiness()).await;
        }
        fleet.warnings.extend(warnings);
        Ok(self.defer_same_server(fleet))
    }

    /// Leaves the verdict on two nodes with one server to the next start. It outlasts a stale name,
    /// or refuses the list.
    fn defer_same_server(&mut self, mut fleet: FleetState) -> FleetState {
        self.has_same_server = fleet.same_server.is_some();
        if !self.has_same_server {
            return fleet;
        }

        self.client = None;
        fleet.warnings.push(STALE_NAME.to_owned());
        FleetState { refusal: None, ..fleet }
    }

    /// The reason why clients refuse this list, if a node that has replied late shows one.
    async fn refusal_of_list(&self, readiness: &Readiness) -> Option<String> {
        let foreign = readiness.obstacles.iter().filter(|obstacle| is_foreign(obstacle)).count();
        if foreign == 0 {
            return None;
        }
        if foreign == readiness.quorum.nodes() {
            // A new client might start before the slow node replies.
            return Some(readiness.to_string());
        }

        // The next report shows a duplicate too, and a start decides on it.
        let error = self.builder.inspector().await.err()?;
        if matches!(error, BuildError::SameServer { .. }) {
            return None;
        }

        match CliError::from(error) {
            CliError::Misconfigured(refusal) => Some(refusal),
            _ => None,
        }
    }

    /// Whether a majority replies, and each of them is new or has restarted empty.
    async fn have_no_markers(&self) -> Result<bool, CliError> {
        let nodes = self.builder.look().await?;
        let known: Vec<_> = nodes
            .iter()
            .map(|node| node.memory_status())
            .filter(|status| *status != MemoryStatus::Unknown)
            .collect();
        Ok(known.len() > nodes.len() / 2
            && known.iter().all(|status| *status == MemoryStatus::Unmarked(None)))
    }

    pub(super) async fn close(self) {
        if let Some(client) = self.client {
            client.shutdown(source::SHUTDOWN_TIMEOUT).await;
        }
    }
}

/// Checks the nodes as a new client would, and changes nothing.
async fn check_anew(builder: LocksBuilder) -> Result<FleetState, CliError> {
    let nodes = builder.look().await?;
    Ok(FleetState::new(&nodes, &builder.preflight(&nodes).await?))
}

fn guessed(max_ttl: Duration) -> String {
    format!(
        "no node stores a maxExpiration, so they get the default of {max_ttl:?}; clients with another value will refuse them (see --max-ttl)"
    )
}
