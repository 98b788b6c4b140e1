//! Variables that would have no effect.

use std::process::Command;

use redlock::testing::servers::RedisServer;
use redlock_testkit::servers::Layout;
use redlock_testkit::support::Certificates;

use super::{JOB, SECRET, assert_says, with_variable};
use crate::support::{Sandbox, at, client, configured, finish, mutual_tls, redlock, with_table};

pub(crate) const REFUSED_VARIABLES: [&str; 8] = [
    "REDLOCK_ADDRS",
    "REDLOCK_DB",
    "REDLOCK_DIRECTORY",
    "REDLOCK_MASTER_NAME",
    "REDLOCK_MAX_TTL",
    "REDLOCK_PREFIX",
    "REDLOCK_TAKEOVER_DELAY",
    "REDLOCK_TLS",
];

#[test]
fn unread_variable_that_matters_is_refused() {
    let sandbox = Sandbox::new();

    for name in REFUSED_VARIABLES {
        // The library reads the environment unless an option names the nodes.
        let of_library = finish(sandbox.run(&["a", "true"]).env(name, SECRET)).exits(78);
        assert_says(&of_library, &[name, "unset or rename it", "stop every client"]);

        for nodes in [&["--nodes", &sandbox.nodes()][..], &["--local"]] {
            let ran = finish(redlock(["run"]).args(nodes).args(["a", "true"]).env(name, SECRET));
            assert_eq!(ran.exits(78).stderr, of_library.stderr);
        }
    }
}

/// The ways to give these nodes to a subcommand: a variable, an option and a file.
fn each_source(list: &str, arguments: &[&str]) -> [Command; 3] {
    let (subcommand, rest) = arguments.split_at(1);
    [
        with_variable(arguments, list),
        redlock([subcommand, &["--nodes", list], rest].concat()),
        at(&[list.to_owned()], arguments),
    ]
}

#[test]
fn unread_variable_that_agrees_is_accepted() {
    let server = RedisServer::start().unwrap();
    server.command(&["ACL", "SETUSER", "default", "on", "nopass", "~*", "+@all"]).unwrap();
    let url = format!("redis://{}/2", server.address());
    drop(client(std::slice::from_ref(&url)).init_blocking().unwrap());
    let agreeing = [
        ("REDLOCK_ADDRS", &*server.address()),
        ("REDLOCK_DB", "2"),
        ("REDLOCK_DIRECTORY", ""),
        ("REDLOCK_MAX_TTL", "30"),
        ("REDLOCK_PREFIX", "redlock"),
        ("REDLOCK_TAKEOVER_DELAY", "2s"),
        ("REDLOCK_TLS", "false"),
    ];
    let job = ["run", "--takeover-delay", "2", "-w", "20", "a", "true"];

    for mut command in each_source(&url, &job) {
        assert_eq!(finish(command.envs(agreeing)).exits(0).stderr, "");
    }

    for (name, other) in [
        ("REDLOCK_ADDRS", &*format!("{},localhost:{}", server.address(), server.port())),
        ("REDLOCK_DB", "0"),
        ("REDLOCK_DIRECTORY", "/run/lock"),
        ("REDLOCK_MASTER_NAME", "mymaster"),
        ("REDLOCK_MAX_TTL", "1m"),
        ("REDLOCK_PREFIX", ""),
        ("REDLOCK_TAKEOVER_DELAY", "3"),
        ("REDLOCK_TLS", "true"),
    ] {
        for mut command in each_source(&url, &job) {
            finish(command.envs(agreeing).env(name, other)).exits(78).reports(name);
        }
    }
}

#[test]
fn variables_may_repeat_a_directory_or_a_master() {
    let sandbox = Sandbox::new();
    let mut job = sandbox.run(&["a", "true"]);
    job.env("REDLOCK_DIRECTORY", sandbox.path("locks/")).env("REDLOCK_DB", "0").env("REDLOCK_TLS", "true");
    assert_eq!(finish(job).exits(0).stderr, "");

    let sentinel = RedisServer::start().unwrap();
    sentinel.kill();
    let mut status = with_table(Layout::Sentinel, &[sentinel.address()], "", &["status"]);
    finish(status.env("REDLOCK_MASTER_NAME", "mymaster")).exits(69);
    finish(status.env("REDLOCK_MASTER_NAME", "master")).exits(78);
}

#[test]
fn certificate_variables_may_stay_beside_the_advised_keys() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();
    let [cert, key] = ["client.crt", "client.key"].map(|name| certificates.path(name));
    let keys = format!("{}\nrestartGuard = false", mutual_tls(&certificates));

    let mut job = configured(&[server.tls_url().unwrap()], &keys, JOB);
    finish(job.env("REDLOCK_CERT_FILE", cert).env("REDLOCK_KEY_FILE", key).env("REDLOCK_TLS", "1")).exits(0);
}
