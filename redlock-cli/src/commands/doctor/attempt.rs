//! `--try`: takes and releases a lock under a name of its own, and tries the other features of each
//! node.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use redlock::preflight::{Finding, Report};
use redlock::{Instant, Locks, LocksBuilder};
use serde_json::{Value, json};

use super::codes;
use super::trial::{self, Feature, Outcome};
use crate::exit::CliError;
use crate::source::SHUTDOWN_TIMEOUT;

/// A lock that was tried.
pub(super) struct Attempt {
    name: String,
    /// How long it took to acquire and to release the lock.
    times: Result<[Duration; 2], CliError>,
    /// Empty unless the lock has worked.
    outcomes: Vec<Outcome>,
}

impl Attempt {
    /// Takes the lock as any client does, and releases it.
    pub(super) async fn make(builder: LocksBuilder, report: &Report) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let name = format!("redlock-doctor:{}:{}", std::process::id(), now.as_nanos());
        let locks = match builder.build().await {
            Ok(locks) => locks,
            Err(error) => return Self { name, times: Err(error.into()), outcomes: Vec::new() },
        };
        let times = try_lock(&locks, &name).await;
        let outcomes = if times.is_ok() { try_features(&locks, &name, report).await } else { Vec::new() };
        locks.shutdown(SHUTDOWN_TIMEOUT).await;
        Self { name, times, outcomes }
    }

    pub(super) fn error(&self) -> Option<&CliError> {
        self.times.as_ref().err()
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        self.outcomes.iter().filter_map(Outcome::finding)
    }

    /// The features that have failed on any node.
    pub(super) fn failed(&self) -> Vec<Feature> {
        Feature::ALL.into_iter().filter(|&feature| self.has_passed(feature) == Some(false)).collect()
    }

    /// The features that have worked on every node that has tried them.
    fn passed(&self) -> Vec<Feature> {
        let mut passed = Feature::ALL.to_vec();
        passed.retain(|&feature| self.has_passed(feature) == Some(true));

        // Waiters use the wait queue only with wake-ups.
        if self.has_passed(Feature::Wakeups) == Some(false) {
            passed.retain(|&feature| feature != Feature::Queue);
        }
        passed
    }

    /// Whether a feature has worked wherever it was tried. `None`: no node has tried it.
    fn has_passed(&self, feature: Feature) -> Option<bool> {
        let mut outcomes = self.outcomes.iter().filter(|outcome| outcome.feature == feature).peekable();
        outcomes.peek()?;
        Some(outcomes.all(|outcome| outcome.result.is_ok()))
    }

    pub(super) fn sentence(&self) -> String {
        match &self.times {
            Ok([acquired, released]) => {
                let passed = match &self.passed()[..] {
                    [] => String::new(),
                    features => format!(" Also passed: {}.", names(features)),
                };
                format!("Tried: a lock was taken in {acquired:.1?} and released in {released:.1?}.{passed}")
            }
            Err(error) => format!("Tried: {}", error.message()),
        }
    }

    pub(super) fn json(&self) -> Value {
        let millis = |time: &Duration| time.as_secs_f64() * 1_000.0;
        let keys = |features: Vec<Feature>| features.into_iter().map(Feature::key).collect::<Vec<_>>();
        let times = self.times.as_ref().ok();
        json!({
            "name": self.name,
            "acquired": self.times.is_ok(),
            "acquire_ms": times.map(|[acquired, _]| millis(acquired)),
            "release_ms": times.map(|[_, released]| millis(released)),
            "error": self.error().map(CliError::message),
            "passed": keys(self.passed()),
            "failed": keys(self.failed()),
        })
    }
}

pub(super) fn names(features: &[Feature]) -> String {
    features.iter().map(|feature| feature.name()).collect::<Vec<_>>().join(", ")
}

async fn try_lock(locks: &Locks, name: &str) -> Result<[Duration; 2], CliError> {
    let started = Instant::now();
    let guard = locks.lock(name).description("redlock doctor --try").try_acquire().await?;
    let acquired = Instant::now();
    let guard = guard.ok_or_else(|| CliError::Unavailable(format!("{name} is held by somebody else")))?;
    guard.release().await.map_err(|error| CliError::Unavailable(error.to_string()))?;
    Ok([acquired.saturating_since(started), Instant::now().saturating_since(acquired)])
}

/// Tries all nodes at once, except those that the report has found to be of no use.
async fn try_features(locks: &Locks, name: &str, report: &Report) -> Vec<Outcome> {
    let mut trials = Vec::new();
    for node in locks.nodes() {
        if !is_out_of_service(node.address(), report) {
            trials.push(tokio::spawn(trial::run(Arc::clone(node), name.to_owned(), locks.ttl())));
        }
    }

    let mut outcomes = Vec::new();
    for trial in trials {
        outcomes.extend(trial.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())));
    }
    outcomes
}

fn is_out_of_service(address: &str, report: &Report) -> bool {
    let mut findings = report.findings().iter().filter(|found| found.node.as_deref() == Some(address));
    let outages = [codes::UNREACHABLE, codes::UNUSABLE, codes::REFUSES_WRITES];
    findings.any(|found| outages.contains(&found.code()) && found.error().is_some())
}
