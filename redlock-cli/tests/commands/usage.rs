//! Wrong command lines and wrong configurations, for all subcommands.

use redlock::testing::servers::RedisFleet;

use crate::support::{Sandbox, at, finish, redlock};

#[test]
fn a_wrong_command_line_is_64_and_runs_nothing() {
    let sandbox = Sandbox::new();
    for line in [
        "",
        "x",
        "run --local a",
        "run --local",
        "run --local -o -F a touch ran",
        "run --local -w soon a touch ran",
        "run --local -E 256 a touch ran",
        "run --local -c true a touch ran",
        "run --local --nodes redis://h a touch ran",
        "run --local --no-such a touch ran",
        "run --local --grace 6 a touch ran",
        "run --local --ttl 0.1 a touch ran",
        "elect --local a",
        "elect --probe f a touch ran",
        "elect --local --grace 60 a touch ran",
        "observe",
        "init --max-ttl soon",
        "init --nodes redis://h --config f",
        "init redis://h",
        "status --no-such",
        "doctor --fail-on good",
        "doctor redis://h",
        "nodes add",
        "demo --nodes 0",
        "demo --without x",
        "man demo-worker",
        "completions cmd",
    ] {
        let ran = finish(redlock(line.split_whitespace()).current_dir(sandbox.path(""))).exits(64);
        assert!(ran.stdout.is_empty() && !ran.stderr.is_empty(), "{line}: {ran}");
        assert!(!sandbox.path("ran").exists(), "{line}");
    }

    for command in [&["run", "--local", "", "true"][..], &["elect", "--local", "", "true"]] {
        finish(redlock(command)).exits(64);
    }
    finish(redlock(["observe", "--local", ""])).exits(64);
    finish(redlock(["status", "--nodes", "redis://h", ""])).exits(64);

    finish(redlock(["run", "--local", "--grace", "6", "a", "true"])).exits(64).reports("at most 4s");
    let long = "x".repeat(513);
    finish(redlock(["elect", "--local", "--value", &long, "a", "true"]))
        .exits(64)
        .reports("more than 512 bytes");
}

#[test]
fn help_and_version_are_0() {
    finish(redlock(["--version"])).exits(0).prints("redlock ");
    finish(redlock(["--help"])).exits(0).prints("Exit codes: 0 success");
    for (subcommand, text) in [
        ("demo", "redlock demo --contenders"),
        ("init", "69 not every node"),
        ("status", "69 no quorum has replied"),
    ] {
        finish(redlock([subcommand, "--help"])).exits(0).prints(text);
    }
}

/// Two machines that are not configured must not both believe that they hold the lock.
#[test]
fn without_a_configuration_every_subcommand_refuses_with_78() {
    for command in
        [&["run", "a", "true"][..], &["elect", "a", "true"], &["observe", "a"], &["status"], &["doctor"]]
    {
        let ran = finish(redlock(command)).exits(78).reports("nothing is configured").reports("--local");
        ran.reports("REDLOCK_NODES").reports("--config");
    }
    for command in [&["init", "--yes"][..], &["nodes", "status"]] {
        finish(redlock(command)).exits(78).reports("no nodes: give --nodes").reports("REDLOCK_NODES");
    }
}

#[test]
fn a_wrong_environment_is_no_configuration() {
    for (environment, expected) in [
        (&[("REDLOCK_NODES", "")][..], "REDLOCK_NODES: no nodes are given"),
        (&[("REDLOCK_NODES", " , ")], "REDLOCK_NODES: an item is empty"),
        (&[("REDLOCK_CONFIG", "")], "REDLOCK_CONFIG: it is set but empty"),
        (&[("REDLOCK_CONFIG", "a"), ("REDLOCK_NODES", "b")], "REDLOCK_CONFIG: REDLOCK_NODES is set too"),
        (&[("REDLOCK_CONFIG", "/no/such/file")], "/no/such/file"),
        (&[("REDLOCK_NODES", "redis://:hunter#2@10.0.0.1")], "write %23 for it"),
        (&[("REDLOCK_NODES", "\"redis://10.0.0.1,redis://10.0.0.2")], "includes a quotation mark"),
    ] {
        let ran = finish(redlock(["run", "a", "true"]).envs(environment.iter().copied())).exits(78);
        assert!(!ran.reports(expected).stderr.contains("hunter"));
    }
}

#[test]
fn unusable_node_options_exit_78_and_hide_passwords() {
    let sandbox = Sandbox::new();
    let twice = "redis://u:s3cret@h:1,redis://u:s3cret@h:1";
    for (options, expected) in [
        (&["--nodes", ""][..], "--nodes: no nodes are given"),
        (&["--nodes", "http://a"], "--nodes: node 1"),
        (&["--nodes", "file://host/a"], "--nodes: node 1"),
        (&["--nodes", twice], "nodes 1 and 2 are both h:1"),
        (&["--nodes", "redis://u:a s3cret@h:1"], "write %20 or %2C"),
        (&["--nodes", "redis://u:1,s3cret@h:1"], "write %20 or %2C"),
        (&["--config", "/no/such/file"], "/no/such/file"),
    ] {
        for (subcommand, arguments) in
            [("run", &["a", "true"][..]), ("init", &["--yes"]), ("status", &[]), ("doctor", &[])]
        {
            let ran = finish(redlock([&[subcommand], options, arguments].concat())).exits(78);
            assert!(!ran.reports(expected).stderr.contains("s3cret"));
        }
    }

    for text in ["", "[lock]\n", "[lock.file]\n", "[lock.file]\ndirectory = 'a'\nexpiration = '3 parsecs'\n"]
    {
        let file = sandbox.write("etc.toml", text);
        finish(redlock(["run", "--config", file.to_str().unwrap(), "a", "true"]))
            .exits(78)
            .reports("etc.toml");
    }

    for (ttl, expected) in [("0", "0ns"), ("31", "maxExpiration"), ("400d", "")] {
        finish(sandbox.run(&["--ttl", ttl, "a", "true"])).exits(78).reports(expected);
    }
}

#[test]
fn a_wrong_password_is_78_and_is_not_printed() {
    let fleet = RedisFleet::start(1).unwrap();
    let nodes = [format!("redis://locker:wr0ng@{}", fleet.server(0).address())];
    for command in [&["init", "--yes"][..], &["doctor"]] {
        let ran = finish(at(&nodes, command)).exits(78);
        let text = ran.stdout + &ran.stderr;
        assert!(text.contains("WRONGPASS") && !text.contains("wr0ng"), "{text}");
    }
}

#[test]
fn a_misplaced_url_is_shown_without_its_password() {
    for words in
        [&["doctor", "redis://u:s3cret@h:1"][..], &["doctor", "--nodes", "redis://u:a", "s3cret@h:1"]]
    {
        let ran = finish(&mut redlock(words)).exits(64).reports("'***@h:1'");
        assert!(!ran.stderr.contains("s3cret"), "{ran}");
    }
}
