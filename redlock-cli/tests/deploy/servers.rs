//! Redis processes with the settings and permissions of the manifest, and the clients'
//! configuration of the manual.

use std::fs;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use redlock::testing::servers::{RedisFleet, RedisServer};
use tempfile::TempDir;

use crate::manifests::{install, object, recipe, text, user};
use crate::page;
use crate::support::{PATIENCE, Process, REDLOCK, command, deploy, finish, read, shell, words};

/// Three servers after `redlock init`.
pub(crate) struct Nodes {
    fleet: RedisFleet,
    folder: TempDir,
}

impl Nodes {
    pub(crate) fn start() -> Self {
        let (_, permissions) = user("locker");
        let mut options =
            RedisServer::options().args(words(&format!("--user client on >secret {permissions}")));
        options = options.args(words(&format!("--user admin on >admin {}", user("admin").1)));
        options = options.args(["--user", "default"]).args(words(&user("default").1));
        let configuration = object("ConfigMap", "redlock-redis-config");
        let lines = text(&configuration["data"]["redis.conf"]).lines().filter(|line| !line.starts_with('#'));
        for (name, value) in lines.map(|line| line.split_once(' ').unwrap()) {
            // The test server has its own values for these.
            if !["port", "dir", "protected-mode", "aclfile"].contains(&name) {
                options = options.arg(format!("--{name}"), value.trim_matches('"'));
            }
        }
        let fleet = RedisFleet::start_with(3, &options).unwrap();
        let sample = page::block("operations.md", "[lock.redlock]");
        // The addresses and passwords of the test servers replace those of the sample.
        let is_login =
            |line: &&str| ["nodes", "username", "password", "caFile"].iter().any(|key| line.starts_with(key));
        let sample: Vec<&str> = sample.lines().filter(|line| !is_login(line)).collect();
        // The limits are wide, so that a busy machine is no finding.
        let limits = "expiration = '30s'\nnodeTimeout = '20s'\nconnectTimeout = '20s'\ndriftFactor = 0.1";
        let nodes = Self { folder: tempfile::tempdir().unwrap(), fleet };
        fs::write(nodes.folder().join("password"), "secret").unwrap();
        let addresses: Vec<String> = nodes.fleet.iter().map(RedisServer::address).collect();
        let login = "username = 'client'\npasswordFile = 'password'";
        let text = format!("{}\nnodes = {addresses:?}\n{login}\n{limits}\n", sample.join("\n"));
        fs::write(nodes.configuration(), text).unwrap();
        finish(nodes.redlock("init --yes")).exits(0);
        nodes
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn configuration(&self) -> PathBuf {
        self.folder().join("etc.toml")
    }

    pub(crate) fn redlock(&self, arguments: &str) -> Command {
        let mut redlock = command(REDLOCK);
        redlock.args(words(arguments)).env("REDLOCK_CONFIG", self.configuration());
        redlock
    }

    pub(crate) fn server(&self, index: usize) -> &RedisServer {
        self.fleet.server(index)
    }

    /// Runs a Redis command as `admin`. It must succeed.
    pub(crate) fn administer(&self, index: usize, command: &str) {
        let mut admin = TcpStream::connect(self.server(index).address()).unwrap();
        write!(admin, "AUTH admin admin\r\n{command}\r\nQUIT\r\n").unwrap();

        let replies = io::read_to_string(admin).unwrap();
        assert_eq!(replies.lines().filter(|reply| reply.starts_with(['+', ':'])).count(), 3, "{replies}");
    }

    /// Kills all servers, and starts them again on their data.
    pub(crate) fn restart_all(&self) {
        self.fleet.iter().for_each(RedisServer::kill);
        self.fleet.iter().for_each(|server| server.restart().unwrap());
    }
}

#[test]
fn doctor_finds_nothing() {
    finish(Nodes::start().redlock("doctor --fail-on unknown")).exits(0);
}

#[test]
fn locks_survive_a_crash_of_all_nodes() {
    let nodes = Nodes::start();
    finish(nodes.redlock("run --at-least 30s held true")).exits(0);
    nodes.restart_all();
    finish(nodes.redlock(&format!("run -w {PATIENCE} free true"))).exits(0);
    finish(nodes.redlock("run -n held true")).exits(1);
}

#[test]
fn restart_loop_stops_at_a_wrong_acl() {
    let nodes = Nodes::start();
    // The test restarts a server for each pod, and chooses the timeout of the next wait.
    install(nodes.folder(), "kubectl", r#"echo "$3"; read limit; echo "$limit" >limit"#);
    install(nodes.folder(), "kubectl-redlock", r#"exec redlock "$1" --timeout "$(cat limit)" >&2"#);
    fs::write(nodes.folder().join("limit"), "2m").unwrap();
    let mut script = shell(&format!("set +e\n{}", recipe("./kubectl-redlock wait")), nodes.folder());
    let mut script = Process::start(script.env("REDLOCK_CONFIG", nodes.configuration()));
    assert_eq!(script.line(), "redlock-redis-4");
    nodes.fleet.server(2).kill();
    nodes.fleet.server(2).restart().unwrap();
    script.say("2m");
    assert_eq!(script.line(), "redlock-redis-3");
    nodes.administer(1, "ACL SETUSER client resetpass >wrong");
    script.say("0");
    assert_eq!(script.finish().exits(69).reports(&nodes.fleet.server(1).address()).stdout, "");
}

#[test]
fn rotation_test_finds_a_client_with_the_old_password() {
    let nodes = Nodes::start();
    let follow_manual = |command: &str| {
        assert!(page::code("operations.md").contains(command), "the manual has no {command}");
        nodes.administer(0, &command.replace("locker", "client").replace("OLD", "secret"));
    };
    let client = Process::start(nodes.redlock("elect --log text reports sleep 600"));
    client.wait_for_stderr("candidate leads");

    follow_manual("ACL SETUSER locker >NEW");
    follow_manual("ACL SETUSER locker <OLD");
    follow_manual("CLIENT KILL USER locker");
    client.wait_for_stderr("WRONGPASS");
    assert!(!client.stderr().contains("node is up again"), "{}", client.stderr());

    fs::write(nodes.folder().join("password"), "NEW").unwrap();
    client.wait_for_stderr("node is up again");
}

#[test]
fn included_file_has_the_settings_of_the_manifest() {
    let configuration = object("ConfigMap", "redlock-redis-config");
    let users = object("Secret", "redlock-redis-users");
    let shipped =
        [&configuration["data"]["redis.conf"], &users["stringData"]["users.acl"]].map(text).concat();
    let is_common = |line: &&str| {
        !line.is_empty() && !["#", "bind", "port", "tls-"].iter().any(|start| line.starts_with(start))
    };
    for line in read(deploy("redlock.conf")).lines().filter(is_common) {
        assert!(shipped.lines().any(|shipped| shipped == line), "the manifest lacks {line}");
    }
}
