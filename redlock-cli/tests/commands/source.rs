//! Where passwords and the longest TTL come from.

use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisSentinels, RedisServer};
use redlock_testkit::markdown;
use redlock_testkit::support::steady_sentinels;

use crate::refusals::variables::REFUSED_VARIABLES;
use crate::support::{Process, Sandbox, client, eventually, file_url, finish, fleet, listed, on, redlock};

#[test]
fn password_is_read_but_not_inherited() {
    // The password has characters with a meaning in URLs.
    let server = RedisServer::options().arg("--requirepass", "a#b/c").start().unwrap();
    let url = format!("redis://{}", server.address());
    drop(client(&[url.replace("://", "://:a%23b%2Fc@")]).init_blocking().unwrap());
    let sandbox = Sandbox::new();
    let print = ["a", "-c", "echo \"${REDLOCK_PASSWORD-none} $REDLOCK_NODES\""];

    let file = sandbox.write("password", "a#b/c\n");
    let from_file = ["run", "--nodes", &url, "--password-file", file.to_str().unwrap()];
    assert_eq!(finish(redlock(from_file).args(print)).exits(0).stdout, "none \n");
    let both = [("REDLOCK_NODES", &*url), ("REDLOCK_PASSWORD", "a#b/c")];
    let ran = finish(redlock(["run"]).args(print).envs(both)).exits(0);
    assert_eq!(ran.stdout, format!("none {url}\n"));

    sandbox.write("password", "two\nlines\n");
    let ran = finish(redlock(from_file).args(print)).exits(78).reports("expected one line");
    assert!(!ran.stderr.contains("lines\n\n"), "{ran}");
}

#[test]
fn sentinel_password_comes_from_a_file() {
    let sentinels =
        steady_sentinels(RedisSentinels::start_with_passwords(Some("mast3r"), Some("w4tcher")).unwrap());
    let (sandbox, addrs) = (Sandbox::new(), sentinels.sentinel_addresses());
    let keys = "masterName = 'mymaster'\npassword = 'mast3r'\nsentinelPasswordFile = 'secret'\n\
                restartGuard = false\nexpiration = '30s'\nnodeTimeout = '5s'\nconnectTimeout = '5s'";
    let config =
        sandbox.write("lock.toml", &format!("[lock.redis]\nprefix = 'redlock'\naddrs = {addrs:?}\n{keys}"));
    let run = || finish(redlock(["run", "a", "true"]).env("REDLOCK_CONFIG", &config));
    run().exits(78).reports("sentinelPasswordFile: cannot use the file");
    sandbox.write("secret", "wr0ng\n");
    assert!(!run().exits(78).reports("WRONGPASS").stderr.contains("wr0ng"));
    sandbox.write("secret", "w4tcher\n");
    run().exits(0);
}

#[test]
fn no_subcommand_prints_a_password() {
    let fleet = fleet(3);
    fleet.server(0).kill();
    for command in [
        &["run", "-v", "--log", "text", "a", "true"][..],
        &["init", "--yes"],
        &["init"],
        &["status", "a"],
        &["status", "--json", "a"],
        &["doctor"],
        &["wait", "--json", "--timeout", "0"],
        &["doctor", "--json", "--try"],
    ] {
        let ran = finish(listed(&fleet, command));
        for url in fleet.urls() {
            let password = url.split_once("locker:").unwrap().1.split_once('@').unwrap().0;
            assert!(!ran.stdout.contains(password) && !ran.stderr.contains(password), "{ran}");
        }
    }
}

#[test]
fn max_ttl_defaults_to_that_of_the_nodes() {
    let fleet = RedisFleet::start(3).unwrap();
    let max_ttl = Duration::from_secs(300);
    drop(client(&fleet.urls()).max_ttl(max_ttl).init_blocking().unwrap());
    for options in [&[][..], &["--ttl", "2m"], &["-w", "60"]] {
        finish(listed(&fleet, &[&["run"], options, &["a", "true"]].concat())).exits(0);
    }
    for query in ["status", "doctor"] {
        assert_eq!(finish(listed(&fleet, &[query, "--json"])).json()["readiness"]["ready"], true, "{query}");
    }
}

#[test]
fn max_ttl_option_overrides_the_variable() {
    let fleet = RedisFleet::start(1).unwrap();
    let with =
        |value: &str, command: &[&str]| finish(on(&fleet, command).env("REDLOCK_MAX_EXPIRATION", value));
    with("120", &["init", "--yes"]).exits(0).prints("maxExpiration 120s");
    with("1m", &["run", "a", "true"]).exits(78).reports("maxExpiration = 120s");
    with("1m", &["run", "--max-ttl", "2m", "a", "true"]).exits(0);
}

#[test]
fn a_long_grace_is_shortened_unless_the_longest_ttl_is_stated() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(on(&fleet, &["init", "--yes", "--max-ttl", "10m"])).exits(0);
    let mut run = listed(&fleet, &["run", "--ttl", "5m", "--grace", "1m", "a", "true"]);
    finish(&mut run).exits(0).reports("--grace is shortened from 60s to 14s");
    assert_eq!(finish(run.env("REDLOCK_MAX_EXPIRATION", "10m")).exits(0).stderr, "");
}

#[test]
fn waiting_run_rereads_a_changed_max_ttl() {
    let fleet = RedisFleet::start(1).unwrap();
    let waiting = Process::start(listed(&fleet, &["run", "-w", "60", "a", "true"]));
    eventually("the quarantine has begun", || !fleet.server(0).keys().unwrap().is_empty());
    finish(on(&fleet, &["init", "--yes", "--max-ttl", "2m"])).exits(0);
    waiting.finish().exits(0);
}

/// The Redis servers, which store the longest TTL, and two directories, which do not.
fn mixed_list(sandbox: &Sandbox, fleet: &RedisFleet) -> Vec<String> {
    let directories = ["first", "second"].map(|name| file_url(&sandbox.path(name)));
    fleet.urls().into_iter().chain(directories).collect()
}

#[test]
fn commands_notice_a_longer_max_ttl_on_a_redis_that_comes_late() {
    let sandbox = Sandbox::new();
    let fleet = RedisFleet::start(1).unwrap();
    let urls = mixed_list(&sandbox, &fleet);
    let locks = client(&urls).max_ttl(Duration::from_secs(300)).init_blocking().unwrap();
    let guard = locks.lock("a").acquire().unwrap();
    let start = |arguments: &[&str]| {
        let mut command = redlock(arguments);
        command.env("REDLOCK_NODES", urls.join(","));
        Process::start(command)
    };

    fleet.server(0).pause().unwrap();
    let waiting = start(&["run", "-v", "-w", "120", "a", "true"]);
    let candidate = start(&["elect", "-v", "a", "true"]);
    let stubborn = start(&["elect", "-v", "--max-ttl", "30", "a", "true"]);
    waiting.wait_for_stderr("waits: ");
    candidate.wait_for_stderr("waits to lead");
    stubborn.wait_for_stderr("waits to lead");
    fleet.server(0).resume().unwrap();

    stubborn.finish().exits(78).reports("its clients use maxExpiration = 300s, but this one uses 30s");
    drop(guard);
    waiting.finish().exits(0);
    candidate.finish().exits(0);
}

#[test]
fn standby_adopts_a_longer_max_ttl() {
    let sandbox = Sandbox::new();
    let fleet = RedisFleet::start(1).unwrap();
    let file = sandbox.path("health");
    let file = file.to_str().unwrap();
    let mut standby = Process::start(listed(
        &fleet,
        &["elect", "--health-file", file, "a", "sh", "-c", "echo leads; read go"],
    ));
    eventually("the quarantine has begun", || !fleet.server(0).keys().unwrap().is_empty());

    finish(on(&fleet, &["init", "--yes", "--max-ttl", "2m"])).exits(0);

    assert_eq!(standby.line(), "leads");
    finish(redlock(["elect", "--probe", file])).exits(0);
    standby.say("go");
    standby.finish().exits(0);
}

#[test]
fn standby_refuses_a_shorter_max_ttl() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = client(&fleet.urls()).max_ttl(Duration::from_secs(300)).init_blocking().unwrap();
    let _guard = locks.lock("a").acquire().unwrap();
    let standby = Process::start(listed(&fleet, &["elect", "-v", "a", "true"]));
    standby.wait_for_stderr("waits to lead");

    finish(on(&fleet, &["init", "--yes", "--force", "--max-ttl", "30"])).exits(0);

    standby.finish().exits(78).reports("its clients use maxExpiration = 30s, but this one uses 300s");
}

/// A variable for each key that has none in the manual's table.
fn unread_variables() -> Vec<String> {
    let page = include_str!("../../../docs/configuration.md");
    let mut rows = markdown::table(page, "| file key | default | range |");
    rows.extend(markdown::table(page, "| file key | default | meaning |"));
    let single_stores =
        markdown::table(include_str!("../../../redlock/src/manual/store_tables.md"), "| table | file key |");
    rows.extend(single_stores.iter().map(|row| row[1..].to_vec()));

    let cells = rows.iter().filter(|row| !row.concat().contains("REDLOCK_")).map(|row| row[0]);
    let keys = cells.flat_map(markdown::code).chain(["ttl", "nodeSet", "username"]);
    let spell = |letter: char| if letter.is_uppercase() { format!("_{letter}") } else { letter.to_string() };
    keys.map(|key| format!("REDLOCK_{}", key.chars().map(spell).collect::<String>().to_uppercase())).collect()
}

#[test]
fn ignored_variables_get_one_warning() {
    let (sandbox, mut names) = (Sandbox::new(), unread_variables());
    assert!(names.contains(&"REDLOCK_PREFIX".to_owned()));
    names.retain(|name| !REFUSED_VARIABLES.contains(&name.as_str()));

    for (mut command, code) in [
        (sandbox.run(&["a", "true"]), 0),
        (sandbox.run(&["--log", "text", "a", "true"]), 0),
        (sandbox.run(&["--log", "text", "--nodes", &sandbox.nodes(), "a", "true"]), 0),
        (sandbox.redlock("doctor", &[]), 1),
    ] {
        command.envs(names.iter().map(|name| (name, "sesame"))).env("REDLOCK_NAME", "outer");
        let ran = finish(command).exits(code);
        let output = format!("{}{}", ran.stdout, ran.stderr);
        let count = |name: &str| output.split([' ', '"']).filter(|word| *word == name).count();
        names.iter().for_each(|name| assert_eq!(count(name), 1, "{name}: {ran}"));
        assert!(code == 0 || output.contains("has no effect [unused-setting]"), "{ran}");
        assert!(!output.contains("sesame") && count("REDLOCK_NAME") == 0, "{ran}");
    }
}
