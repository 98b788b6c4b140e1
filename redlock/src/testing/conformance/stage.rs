//! The clients of one store, and the checks that run on them.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::StreamExt;
use futures::future::{Either, select};
use futures::stream;

use super::check::{TestResult, Violation};
use super::client::Client;
use super::fixture::Fixture;
use super::report::Entry;
use super::{Check, Need, Outcome, Report, Subject};
use crate::env::fresh_owner;
use crate::node::{Abilities, Incarnation, Mark, MarkRequest, MemoryStatus, NodeSetConfig};

/// The timeout of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of concurrent checks. A slow store still serves them all within their timeouts.
const MAX_CONCURRENT_CHECKS: usize = 24;

/// Two clients of one store, and one of another namespace of it.
pub(super) struct Stage {
    pub(super) subject: Subject,
    pub(super) one: Client,
    pub(super) other: Client,
    pub(super) elsewhere: Client,
    pub(super) abilities: Abilities,
    status: MemoryStatus,
    /// The namespace of `one` and `other`.
    namespace: String,
}

/// The node set config that the suite writes into a marker.
pub(super) fn node_set() -> NodeSetConfig {
    NodeSetConfig::new(0xc0_4f04, 0, 1, 1, Duration::from_secs(60))
}

pub(super) fn run(subject: &Subject, checks: Vec<Check>) -> Report {
    subject.drive(|| async {
        let started = subject.env.now();
        let (address, outcomes) = match catch_panic(Stage::open(subject)).await {
            Ok(stage) => (stage.one.node.address().to_owned(), stage.run(&checks).await),
            Err(violation) => {
                let outcome = (Outcome::from(Err(violation)), Duration::ZERO);
                ("a store that cannot be used".to_owned(), vec![outcome; checks.len()])
            }
        };

        let entries = checks.into_iter().zip(outcomes);
        let entries = entries.map(|(check, (outcome, took))| Entry { check, outcome, took });
        let took = subject.env.now().saturating_since(started);
        Report { address, took, entries: entries.collect() }
    })
}

fn new_client(subject: &Subject, namespace: &str) -> Client {
    Client::new(subject.client(namespace), Arc::clone(&subject.env))
}

impl Stage {
    async fn open(subject: &Subject) -> TestResult<Arc<Self>> {
        let fresh =
            fresh_owner(&*subject.env).map_err(|why| Violation::new("random numbers", why.to_string()))?;
        let run = &fresh.to_hex()[..10];
        let namespace = format!("conformance-{run}");
        let one = new_client(subject, &namespace);
        let other = new_client(subject, &namespace);
        let elsewhere = new_client(subject, &format!("elsewhere-{run}"));

        let abilities = one.node.abilities();
        let status = MemoryStatus::Unguarded;
        let mut stage =
            Self { subject: subject.clone(), one, other, elsewhere, abilities, status, namespace };

        for client in [&stage.one, &stage.other, &stage.elsewhere] {
            client.connect().await?;
        }
        stage.status = stage.one.node.memory_status();

        let stage = Arc::new(stage);
        Fixture::new(&stage, "opening").be_ready().await?;
        Ok(stage)
    }

    /// Opens a further client in the namespace of `one` and `other`.
    pub(super) async fn open_client(&self) -> TestResult<Client> {
        let client = new_client(&self.subject, &self.namespace);
        client.connect().await?;
        Ok(client)
    }

    async fn run(self: &Arc<Self>, checks: &[Check]) -> Vec<(Outcome, Duration)> {
        let mut results = Vec::new();
        let mut concurrent = Vec::new();
        let mut sequential = Vec::new();
        for (index, check) in checks.iter().enumerate() {
            if let Some(need) = self.unmet_need(check) {
                let outcome = Outcome::NotApplicable(need.to_string());
                results.push((index, (outcome, Duration::ZERO)));
            } else if check.is_alone() {
                sequential.push(index);
            } else {
                concurrent.push(index);
            }
        }

        let runs = concurrent.into_iter().map(async |index| (index, self.run_check(&checks[index]).await));
        let mut runs = stream::iter(runs).buffer_unordered(MAX_CONCURRENT_CHECKS);
        while let Some(result) = runs.next().await {
            results.push(result);
        }

        // These disturb the store, so nothing else may run beside them.
        for index in sequential {
            results.push((index, self.run_check(&checks[index]).await));
        }

        results.sort_by_key(|(index, _)| *index);
        results.into_iter().map(|(_, result)| result).collect()
    }

    fn unmet_need(&self, check: &Check) -> Option<Need> {
        check.needs.iter().copied().find(|need| !need.is_met(&self.subject, &*self.one.node, self.status))
    }

    async fn run_check(self: &Arc<Self>, check: &Check) -> (Outcome, Duration) {
        let fixture = Fixture::new(self, check.name);
        let body = check.body;
        let is_alone = check.is_alone();
        let running = catch_panic(async {
            if is_alone {
                fixture.be_ready().await?;
            }
            body(fixture.clone()).await
        });

        let env = &self.subject.env;
        let started = env.now();
        let late = env.sleep_until(started.saturating_add(CHECK_TIMEOUT));
        let result = match select(Box::pin(running), late).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => {
                Err(Violation::new("the check ends", format!("it was still running after {CHECK_TIMEOUT:?}")))
            }
        };
        (result.into(), env.now().saturating_since(started))
    }

    /// Whether the node keeps a marker.
    pub(super) fn is_guarded(&self) -> bool {
        self.status != MemoryStatus::Unguarded
    }

    /// Admits the node without a quarantine, as `redlock init` does.
    pub(super) async fn init(&self, client: &Client) -> TestResult<MemoryStatus> {
        // Use a random number, so that equal incarnations show that two namespaces share a marker.
        let incarnation = Incarnation::new(self.subject.env.jitter());
        let mark = Mark::Init { incarnation, floor: 0 };
        client.mark(MarkRequest::new(node_set(), mark)).await
    }
}

/// A panic is a finding too.
async fn catch_panic<T>(work: impl Future<Output = TestResult<T>>) -> TestResult<T> {
    match AssertUnwindSafe(work).catch_unwind().await {
        Ok(result) => result,
        Err(panic) => Err(Violation::new("no panic", format!("a panic: {}", panic_message(&*panic)))),
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("it says nothing")
}
