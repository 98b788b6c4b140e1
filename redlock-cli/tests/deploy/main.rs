//! Runs the files of `examples/deploy`, the compose file and the commands of `docs/operations.md`.
//!
//! `src/documented.rs` also parses their command lines, without any server. `.ci/kubernetes` runs
//! the manifests on a real cluster.
#![allow(clippy::unwrap_used, clippy::panic)] // Clippy's allowance for tests does not reach their helpers.

mod alarms;
mod cluster;
mod compose;
mod docker;
mod hazards;
mod image;
#[cfg(feature = "metrics")]
mod incidents;
mod kubernetes;
mod manifests;
mod page;
mod pods;
mod policy;
mod sentinel;
mod servers;
mod setup;
mod support;
mod unit;

use std::collections::BTreeSet;

use support::{deploy, files_in};

redlock_testkit::prepare_environment!();

/// The test that runs each file.
const TESTS: [(&str, fn()); 12] = [
    // `.ci/image` builds the whole Dockerfile, from the context of the ignore file, and then runs
    // this test.
    ("Dockerfile", image::proposed_command_leads_in_containers),
    ("Dockerfile.dockerignore", image::proposed_command_leads_in_containers),
    ("grafana-dashboard.json", alarms::dashboard_queries_find_data_with_promtool),
    ("kubernetes/kubectl-redlock", kubernetes::runbook_works_in_containers),
    ("kubernetes/nightly.yaml", pods::cron_job_succeeds_once_per_period),
    ("kubernetes/redis.yaml", kubernetes::restarts_keep_the_leader_in_containers),
    ("kubernetes/reports.yaml", kubernetes::restarts_keep_the_leader_in_containers),
    ("kubernetes/secret.yaml", kubernetes::restarts_keep_the_leader_in_containers),
    ("prometheus-rules.test.yaml", alarms::rules_pass_their_tests_with_promtool),
    ("prometheus-rules.yaml", alarms::rules_pass_their_tests_with_promtool),
    ("redlock.conf", setup::leader_survives_maintenance_in_pid_namespace),
    ("reports.service", unit::stubborn_service_is_stopped_in_time),
];

#[test]
fn every_file_has_a_test_that_runs_it() {
    let tested: BTreeSet<String> = TESTS.iter().map(|(file, _)| (*file).to_owned()).collect();
    assert_eq!(files_in(&deploy("")), tested, "the files (left), and those that a test runs (right)");
}
