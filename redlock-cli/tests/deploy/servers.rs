//! Redis processes with the settings and permissions of the manifest, and the clients' configuration of the manual.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use redlock::testing::servers::{RedisFleet, RedisServer};
use tempfile::TempDir;

use crate::manifests::{object, text, user};
use crate::page;
use crate::support::{PATIENCE, REDLOCK, command, finish, words};

/// Three servers after `redlock init`.
pub(crate) struct Nodes {
    fleet: RedisFleet,
    folder: TempDir,
}

impl Nodes {
    pub(crate) fn start() -> Self {
        let (_, permissions) = user("locker");
        let mut options = RedisServer::options().rights(&permissions);
        options = options.args(["--user", "default"]).args(words(&user("default").1));
        let configuration = object("ConfigMap", "redlock-redis-config");
        let lines = text(&configuration["data"]["redis.conf"]).lines().filter(|line| !line.starts_with('#'));
        for (name, value) in lines.map(|line| line.split_once(' ').unwrap()) {
            // The test server has its own.
            if !["port", "dir", "protected-mode", "aclfile"].contains(&name) {
                options = options.arg(format!("--{name}"), value.trim_matches('"'));
            }
        }
        let fleet = RedisFleet::start_with(3, &options).unwrap();
        let sample = page::block("operations.md", "[lock.redlock]");
        // The addresses and passwords of the test servers replace those of the sample.
        let is_login =
            |line: &&str| ["nodes", "username", "password"].iter().any(|key| line.starts_with(key));
        let sample: Vec<&str> = sample.lines().filter(|line| !is_login(line)).collect();
        // The limits are wide, so that a busy machine is no finding.
        let limits = "expiration = '30s'\nnodeTimeout = '20s'\nconnectTimeout = '20s'\ndriftFactor = 0.1";
        let nodes = Self { folder: tempfile::tempdir().unwrap(), fleet };
        let text = format!("{}\nnodes = {:?}\n{limits}\n", sample.join("\n"), nodes.fleet.urls());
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
fn manual_has_the_settings_of_the_manifest() {
    let configuration = object("ConfigMap", "redlock-redis-config");
    let users = object("Secret", "redlock-redis-users");
    let shipped =
        [&configuration["data"]["redis.conf"], &users["stringData"]["users.acl"]].map(text).concat();
    for line in page::block("operations.md", "maxmemory-policy").lines() {
        assert!(shipped.lines().any(|shipped| shipped == line), "the manifest lacks {line}");
    }
}
