//! Runs Redis with the settings of the manifests, and `redlock doctor` with the rights of clients.

use std::fs;
use std::process::{Command, Stdio};

use redlock::testing::servers::RedisServer;

use crate::manifests::{object, text};

#[test]
fn a_server_with_this_configuration_and_these_rights_has_nothing_that_the_doctor_finds() {
    let directory = tempfile::tempdir().unwrap();
    let rights = object("Secret", "redlock-redis-users");
    let rights = text(&rights["stringData"]["users.acl"]);
    assert!(rights.contains("user default off"));
    let locker = rights.lines().find_map(|line| line.strip_prefix("user locker ")).unwrap();
    let locker: Vec<&str> = locker.split_whitespace().collect();
    let configuration = object("ConfigMap", "redlock-redis-config");
    let configuration = text(&configuration["data"]["redis.conf"]);
    let mut options = RedisServer::options();
    for line in configuration.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (name, value) = line.split_once(' ').unwrap();
        options = match name {
            // The test server has its own.
            "port" | "dir" | "protected-mode" | "aclfile" => options,
            _ => options.arg(format!("--{name}"), value.trim_matches('"')),
        };
    }
    let servers: Vec<RedisServer> = (0..3).map(|_| options.start().unwrap()).collect();
    for server in &servers {
        server.command(&[&["ACL", "SETUSER", "locker"], &locker[..]].concat()).unwrap();
    }
    let urls: Vec<String> =
        servers.iter().map(|server| format!("redis://locker:CHANGE-ME@{}", server.address())).collect();
    let file = directory.path().join("etc.toml");
    // The limits are wide, so that a busy machine is no finding.
    let text = format!(
        "[lock.redlock]\nnodes = {urls:?}\nexpiration = '30s'\nnodeTimeout = '15s'\ndriftFactor = 0.2\n"
    );
    fs::write(&file, text).unwrap();
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_redlock"));
    let ran = doctor.args(["doctor", "--fail-on", "unknown", "--config"]).arg(&file).output().unwrap();
    assert_eq!(ran.status.code(), Some(0), "{}", String::from_utf8_lossy(&ran.stdout));
}

#[test]
fn default_user_lets_locks_survive_a_restart() {
    let users = object("Secret", "redlock-redis-users");
    let users = text(&users["stringData"]["users.acl"]);
    let rule = |user: &str| users.lines().find_map(|line| line.strip_prefix(user)).unwrap().to_owned();
    let locker = rule("user locker reset on >CHANGE-ME ");
    let options = RedisServer::options().persistent().rights(locker).args(["--user", "default"]);
    let server = options.args(rule("user default ").split(' ')).start().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("etc.toml");
    let nodes = [server.url()];
    fs::write(&file, format!("[lock.redlock]\nnodes = {nodes:?}\ntrustAof = true\nnodeTimeout = '2s'\n"))
        .unwrap();
    let code = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_redlock"));
        command.args(arguments).env("REDLOCK_CONFIG", &file).output().unwrap().status.code()
    };
    assert_eq!(code(&["init", "--yes"]), Some(0));
    assert_eq!(code(&["run", "--at-least", "30s", "held", "true"]), Some(0));
    server.restart().unwrap();
    assert_eq!(code(&["run", "-n", "held", "true"]), Some(1), "the lock has survived");
    assert_eq!(code(&["run", "-n", "free", "true"]), Some(0), "there is no quarantine");
}

#[test]
fn the_clients_configuration_is_one_that_the_command_takes() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("etc.toml");
    let secret = object("Secret", "redlock-client");
    // The names exist only in the cluster.
    let text = text(&secret["stringData"]["etc.toml"]).replace(".redlock-redis:6379", ".invalid:6379");
    fs::write(&file, text).unwrap();
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_redlock"));
    let ran = doctor.args(["doctor", "--config"]).arg(&file).stdin(Stdio::null()).output().unwrap();
    // Nothing is wrong but that no node replies.
    assert_eq!(ran.status.code(), Some(69), "{}", String::from_utf8_lossy(&ran.stderr));
}
