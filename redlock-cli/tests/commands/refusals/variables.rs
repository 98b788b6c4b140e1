//! Variables that would have no effect.

use super::*;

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
        assert_says(&of_library, &[name, "unset or rename it", STOP_FIRST]);

        let with_option = |subcommand: &str| {
            let mut command = redlock([subcommand, "--nodes", &sandbox.nodes()]);
            command.env(name, SECRET);
            command
        };
        assert_refused(with_option, &[&of_library.stderr]);
        finish(redlock(["run", "--local", "a", "true"]).env(name, SECRET))
            .exits(78)
            .reports(&of_library.stderr);
    }
}

#[test]
fn script_may_have_its_own_ttl_variable() {
    let sandbox = Sandbox::new();

    finish(sandbox.run(&["a", "true"]).env("REDLOCK_TTL", "5")).exits(0).reports("has no effect");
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
        ("REDLOCK_ADDRS", &*format!("{},127.0.0.1:1", server.address())),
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

    let table = "[lock.redis]\naddrs = ['127.0.0.1:1']\nmasterName = 'orders'\nprefix = 'a'";
    let mut status = redlock(["status", "--config"]);
    status.arg(sandbox.write("lock.toml", table));
    finish(status.env("REDLOCK_MASTER_NAME", "orders")).exits(69);
    finish(status.env("REDLOCK_MASTER_NAME", "order")).exits(78);
}

#[test]
fn certificate_variable_without_an_effect_is_refused() {
    for name in ["REDLOCK_CERT_FILE", "REDLOCK_KEY_FILE"] {
        for (list, lacking) in
            [("127.0.0.1:1", "without TLS"), ("rediss://127.0.0.1:1", "client certificate")]
        {
            for mut command in each_source(list, JOB) {
                assert_says(&finish(command.env(name, SECRET)).exits(78), &[name, lacking, "certFile"]);
            }
        }
    }
}

#[test]
fn certificate_variables_may_stay_beside_the_advised_keys() {
    let certificates = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(true)).start().unwrap();
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|name| certificates.text(name));
    let keys = format!("caFile = {ca:?}\ncertFile = {cert:?}\nkeyFile = {key:?}\nrestartGuard = false");

    let mut job = configured(&[server.tls_url().unwrap()], &keys, JOB);
    finish(job.env("REDLOCK_CERT_FILE", cert).env("REDLOCK_KEY_FILE", key).env("REDLOCK_TLS", "1")).exits(0);
}
