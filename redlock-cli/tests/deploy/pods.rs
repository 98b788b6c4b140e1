//! Runs command lines of the manifests as plain processes.

use std::fs;

use crate::manifests::{command_line, container, job_pod, service_pod, texts};
use crate::servers::Nodes;
use crate::support::{Finished, finish};

fn startup_probe(nodes: &Nodes) -> Finished {
    let line = texts(&container(&service_pod())["startupProbe"]["exec"]["command"]);
    finish(nodes.redlock(&line[1..].join(" ")))
}

#[test]
fn startup_probe_needs_only_a_quorum() {
    let nodes = Nodes::start();
    nodes.administer(0, "FLUSHALL");
    startup_probe(&nodes).exits(0);

    nodes.server(0).kill();
    startup_probe(&nodes).exits(0);

    nodes.server(1).kill();
    startup_probe(&nodes).exits(69);
}

#[test]
fn startup_probe_refuses_a_wrong_password() {
    let nodes = Nodes::start();
    fs::write(nodes.folder().join("password"), "mistyped").unwrap();
    startup_probe(&nodes).exits(78).prints("WRONGPASS");
}

#[test]
pub(crate) fn cron_job_succeeds_once_per_period() {
    let nodes = Nodes::start();
    let line = command_line(&job_pod())[1..].join(" ");
    let run_with = |program| finish(nodes.redlock(&line.replace("/usr/local/bin/reports", program)));

    run_with("false").exits(1);
    assert_eq!(run_with("echo").exits(0).stdout, "nightly\n");
    assert_eq!(run_with("echo").exits(0).reports("due").stdout, "");
}
