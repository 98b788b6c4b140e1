//! The systemd unit. Tests start and stop its command as systemd would, but without the sandbox.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::servers::Nodes;
use crate::support::{
    PATIENCE, Process, REDLOCK, WORKS, command, compile_service, deploy, eventually, finish, read, seconds,
    stop_timeout, tokens, words,
};

/// Settings that systemd 247 knows. Look up a new one in systemd.directives(7) of that version
/// before you add it.
const PORTABLE: &str = "After AmbientCapabilities CapabilityBoundingSet Description Documentation DynamicUser \
    Environment ExecStart KillMode KillSignal LoadCredential LockPersonality MemoryDenyWriteExecute NoNewPrivileges \
    OOMPolicy PrivateDevices PrivateTmp PrivateUsers ProcSubset ProtectClock ProtectControlGroups ProtectHome ProtectHostname \
    ProtectKernelLogs ProtectKernelModules ProtectKernelTunables ProtectSystem RemoveIPC Restart RestartSec \
    RestrictAddressFamilies RestrictNamespaces RestrictRealtime RestrictSUIDSGID StartLimitIntervalSec StateDirectory \
    SuccessExitStatus SystemCallArchitectures SystemCallErrorNumber SystemCallFilter TimeoutStopSec Type UMask WantedBy Wants";

fn unit() -> String {
    read(deploy("reports.service"))
}

/// The settings, with the optional credentials.
fn settings() -> Vec<(String, String)> {
    let unit = unit().replace("#LoadCredential", "LoadCredential").replace("\\\n", " ");
    let lines = unit.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='));
    lines.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn values(name: &str) -> Vec<String> {
    settings().into_iter().filter(|(found, _)| found == name).map(|(_, value)| value).collect()
}

/// The unit's command, with its environment and a copy of its credentials.
fn exec_start(nodes: &Nodes, service: &Path) -> Command {
    let credentials = nodes.folder().join("credentials");
    if fs::create_dir(&credentials).is_ok() {
        // These servers have no TLS, so nothing reads the file.
        fs::write(nodes.folder().join("ca.crt"), "").unwrap();
        for credential in values("LoadCredential") {
            let (name, source) = credential.split_once(':').unwrap();
            let source = nodes.folder().join(source.strip_prefix("/etc/redlock/").unwrap());
            fs::copy(source, credentials.join(name)).unwrap();
        }
    }
    let line = words(&values("ExecStart")[0]).into_iter().map(|word| match word.as_str() {
        "/usr/local/bin/redlock" => REDLOCK.to_owned(),
        "/usr/local/bin/reports" => service.display().to_string(),
        _ => word.replace("${CREDENTIALS_DIRECTORY}", credentials.to_str().unwrap()),
    });
    let line: Vec<String> = line.collect();
    let mut start = command(&line[0]);
    start.args(&line[1..]).current_dir("/").env_clear().env("CREDENTIALS_DIRECTORY", &credentials);
    start.envs(values("Environment").iter().map(|variable| variable.split_once('=').unwrap()));
    start
}

#[test]
pub(crate) fn stubborn_service_is_stopped_in_time() {
    // systemd sends SIGTERM to the main process alone, and kills everything after the timeout.
    assert_eq!([values("KillMode"), values("KillSignal")], [["mixed"], ["SIGTERM"]]);
    let needed = stop_timeout(&words(&values("ExecStart")[0])) + Duration::from_secs(5);
    assert!(seconds(&values("TimeoutStopSec")[0]) >= needed);

    let nodes = Nodes::start();
    let service = compile_service(nodes.folder());
    let mut leader = Process::start(exec_start(&nodes, &service).env("REPORTS_IGNORES_TERM", "1"));
    leader.wait_for_stdout(WORKS);
    let mut standby = Process::start(exec_start(&nodes, &service));
    nodes.restart_all();
    leader.wait_for_stderr("node is down");
    leader.wait_for_stderr("node is up again");
    finish(nodes.redlock(&format!("run -w {PATIENCE} free true"))).exits(0);

    leader.signal(Signal::TERM);
    leader.wait_for_stdout("got SIGTERM");
    assert!(!standby.stdout().contains(WORKS));
    assert_eq!(leader.wait().code(), Some(137));
    standby.wait_for_stdout(WORKS);
    assert!(tokens(&standby.stdout()) > tokens(&leader.stdout()));
    standby.signal(Signal::TERM);
    assert_eq!(standby.wait().code(), Some(0));
    finish(nodes.redlock("observe --once reports")).exits(1);
}

#[test]
fn every_exit_code_of_the_service_restarts_the_unit() {
    let nodes = Nodes::start();
    let service = compile_service(nodes.folder());
    // systemd cannot tell these codes from those of redlock itself.
    for code in [0, 64, 78] {
        finish(exec_start(&nodes, &service).env("REPORTS_EXIT_CODE", code.to_string()))
            .exits(code)
            .prints(WORKS);
    }
    assert_eq!([values("Restart"), values("StartLimitIntervalSec")], [["always"], ["0"]]);
    assert!(values("RestartPreventExitStatus").is_empty());
}

#[test]
fn stopped_standby_is_no_failure() {
    let nodes = Nodes::start();
    finish(nodes.redlock("run --at-least 30s reports true")).exits(0);
    let mut standby = Process::start(exec_start(&nodes, Path::new("true")));
    eventually("the standby waits", || {
        let status = finish(nodes.redlock("status --json reports")).stdout;
        serde_json::from_str::<Value>(&status).unwrap()["locks"][0]["waiters"] == 1
    });
    standby.signal(Signal::TERM);
    assert_eq!([standby.wait().code().unwrap().to_string()], *values("SuccessExitStatus"));
}

#[test]
fn systemd_247_knows_every_setting() {
    for (name, value) in settings() {
        assert!(PORTABLE.split(' ').any(|known| known == name), "{name}");
        assert!(!value.contains('%'), "specifiers differ between versions, and %d needs 251: {name}={value}");
    }
}

#[test]
#[ignore = "second tier: needs systemd-analyze"]
fn the_unit_is_valid_and_hardened_with_systemd_analyze() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("reports.service");
    // The command is not installed here, and neither is its manual page.
    // systemd refuses quotes and other special characters in the path of a program.
    let installed = tempfile::tempdir_in("/tmp").unwrap();
    std::os::unix::fs::symlink(REDLOCK, installed.path().join("redlock")).unwrap();
    let unit = unit().replace("/usr/local/bin/redlock", installed.path().join("redlock").to_str().unwrap());
    fs::write(&file, unit.replace("Documentation=", "# ")).unwrap();
    let verified = finish(command("systemd-analyze").arg("verify").arg(&file)).exits(0);
    assert!(!verified.stderr.contains("reports.service"), "{verified}");
    let security = ["security", "--offline=true", "--threshold=20", "--no-pager"];
    finish(command("systemd-analyze").args(security).arg(&file)).exits(0);
}
