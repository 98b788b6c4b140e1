//! Starts the nodes of a builder, and waits for their first replies.

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::BoxFuture;

use super::user_node::UserNode;
use super::{BuildError, LocksBuilder, Source, unguardable};
use crate::backend::fault::lack_of_descriptors;
use crate::engine::fleet::start;
use crate::engine::settings::Settings;
use crate::env::Env;
use crate::id::{Instant, MemoryStatus, Ttl};
use crate::node::{EnsembleNode, Identity, Node, NodeError};
use crate::protocol::safety::restart::DEFAULT_MAX_TTL;

/// The nodes that startup waits for.
#[derive(Clone, Copy)]
pub(super) enum WaitFor {
    /// Every node, until it has replied or failed once.
    All,
    /// A quorum, and nodes that reply soon after it.
    Quorum,
}

/// The nodes of a builder, after their first probes.
pub(super) struct Started {
    pub(super) nodes: Vec<Arc<dyn Node>>,
    /// The etcd and ZooKeeper nodes among them.
    pub(super) ensembles: Vec<Arc<dyn EnsembleNode>>,
    /// When the probes were sent.
    pub(super) sent: Instant,
    pub(super) replies: Vec<Result<Identity, NodeError>>,
    /// The status of each node when it replied. Only set for [`WaitFor::Quorum`].
    pub(super) statuses: Option<Vec<MemoryStatus>>,
}

impl LocksBuilder {
    /// Starts the nodes, and probes them.
    pub(super) fn start_and_probe<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        settings: &'a Settings,
        wanted: WaitFor,
    ) -> BoxFuture<'a, Result<Started, BuildError>> {
        Box::pin(async move {
            let mut started = self.start_nodes(env, settings)?;
            self.warn_of_ignored_settings();
            self.log_warnings();
            self.probe(&mut started, &**env, settings, wanted).await?;

            let statuses: Vec<_> = started.nodes.iter().map(|node| node.memory_status()).collect();
            let Some(stored) = settings.max_ttl_source.read(&statuses) else { return Ok(started) };
            let with_stored = settings.clone().with_max_ttl(stored);

            if self.must_start_again(settings, stored) {
                started = self.start_nodes(env, &with_stored)?;
                self.probe(&mut started, &**env, &with_stored, wanted).await?;
            }

            if stored > settings.max_ttl {
                for node in &started.nodes {
                    unguardable::refuse(&**node, &with_stored)?;
                }
            }
            Ok(started)
        })
    }

    /// Whether nodes that were started with `settings` need the `maxExpiration` that the markers
    /// store.
    fn must_start_again(&self, settings: &Settings, stored: Ttl) -> bool {
        if !settings.restart_guard {
            return false;
        }

        // A node without a marker must not end its quarantine while other clients still rely on the
        // locks that it has lost.
        if stored > settings.max_ttl {
            return self.node_configs().any(|node| node.times_its_quarantine());
        }

        // An only node must notice a switched proxy before the new server leaves its quarantine.
        let is_only_node = matches!(self.nodes[..], [Source::Url(_) | Source::Config(_)]);
        is_only_node && !settings.is_read_only && stored < settings.max_ttl.min(DEFAULT_MAX_TTL)
    }

    /// Creates the nodes, and does not wait for them.
    fn start_nodes(&self, env: &Arc<dyn Env>, settings: &Settings) -> Result<Started, BuildError> {
        #[cfg(feature = "config")]
        self.refuse_unapplied_variables(settings)?;

        let scheme = self.likely_scheme();
        #[cfg(feature = "redis")]
        self.refuse_omitted_database()?;

        // Most nodes connect as soon as they are started, and a refused client must not send a login.
        for config in self.node_configs() {
            unguardable::refuse_config(&config, settings)?;
        }

        let mut nodes: Vec<Arc<dyn Node>> = Vec::with_capacity(self.nodes.len());
        let mut ensembles = Vec::new();
        for (index, source) in self.nodes.iter().enumerate() {
            let mut config = match source {
                Source::Ready(node) => {
                    nodes.push(UserNode::wrap(node, env, settings.max_ttl_source.is_stated()));
                    continue;
                }
                #[cfg(feature = "testing")]
                Source::Unwrapped(node) => {
                    nodes.push(Arc::clone(node));
                    continue;
                }
                Source::Url(url) => self.config_of_url(url).map_err(|error| error.at_node(index))?,
                Source::Config(config) => {
                    self.refuse_other_prefix(config)?;
                    self.with_access(config.clone())
                }
            };
            config.refuse_damaged_location()?;
            self.refuse_missing_tls(&mut config)?;

            // In a quorum, the other nodes still refuse a second holder after one proxy has switched.
            if self.nodes.len() == 1
                && let Some(access) = config.access_mut()
            {
                access.identify_within(settings.max_ttl.get(), &self.protections);
            }

            let config = config.with_likely_scheme(scheme);
            let node = config.start(index, env, settings, self.protections, &mut ensembles);
            nodes.push(node.map_err(reclassify_shortage)?);
        }

        for node in &nodes {
            unguardable::refuse(&**node, settings)?;
        }
        Ok(Started { nodes, ensembles, sent: env.now(), replies: Vec::new(), statuses: None })
    }

    /// Probes the nodes, and records their replies.
    async fn probe(
        &self,
        started: &mut Started,
        env: &dyn Env,
        settings: &Settings,
        wanted: WaitFor,
    ) -> Result<(), BuildError> {
        refuse_duplicates(&started.nodes)?;
        if matches!(wanted, WaitFor::All) {
            started.replies = start::probe_all(&started.nodes).await;
            return Ok(());
        }
        let quorum = self.quorum_of(started.nodes.len())?;

        // A read-only client usually queries at once, so it gives slow nodes as much time to
        // connect as a client that needs a quorum.
        let needs_no_quorum = self.start_without_quorum && !settings.is_read_only;
        let reads_max_ttl = settings.restart_guard && settings.max_ttl_source.needs_marker();
        let (replies, statuses) =
            start::probe_quorum(env, &started.nodes, quorum, needs_no_quorum, reads_max_ttl).await;
        started.replies = replies;
        started.statuses = Some(statuses);
        Ok(())
    }
}

/// Reclassifies an error that was caused by running out of file descriptors, as can happen when
/// opening a TLS file. That is not a configuration error.
fn reclassify_shortage(error: BuildError) -> BuildError {
    match lack_of_descriptors(&error.to_string()) {
        Some(shortage) => BuildError::Threads(Arc::new(shortage)),
        None => error,
    }
}

/// Fails if an address is given twice, because its server would have two votes.
fn refuse_duplicates(nodes: &[Arc<dyn Node>]) -> Result<(), BuildError> {
    let mut known = HashSet::new();
    for node in nodes {
        let is_new = known.insert(node.address());
        if !is_new {
            return Err(BuildError::DuplicateNode { address: node.address().to_owned() });
        }
    }

    Ok(())
}
