//! The cost of a restart by `redlock doctor`, its advice, and the ways to set `trustAof`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::markdown;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{LIMIT, poll};
use serde_json::Value;

use crate::support::{Finished, Sandbox, at, config, configured, finish, fleet, on, redlock, with_file};

const DURABLE: &str = "appendonly yes\nappendfsync always\n";
const ALLOWED: &str = "user ops on >secret ~* +@all\n";
const RESTRICTED: &str = "user ops on >secret ~* +@all -config -acl\n";

/// A server whose configuration file a test can edit, and the options of its clients.
struct Setup {
    server: RedisServer,
    file: PathBuf,
    options: Vec<String>,
    sandbox: Sandbox,
}

impl Setup {
    fn new(settings: &str, options: &[&str]) -> Self {
        Self::on(RedisKind::Installed, settings, options)
    }

    fn on(redis: RedisKind, settings: &str, options: &[&str]) -> Self {
        let sandbox = Sandbox::new();
        let file = sandbox.write("redis.conf", settings);
        let server = redis.options().args(["--include", file.to_str().unwrap()]).start().unwrap();
        let options = options.iter().map(|&option| option.to_owned()).collect();
        let setup = Self { server, file, options, sandbox };
        finish(at(&[setup.url()], &["init", "--yes", "--allow-eviction", "--max-ttl", "60"])).exits(0);
        setup
    }

    fn url(&self) -> String {
        format!("redis://ops:secret@{}", self.server.address())
    }

    fn run(&self, arguments: &[&str]) -> Finished {
        finish(at(&[self.url()], arguments).args(&self.options).args(["--max-ttl", "60"]))
    }

    fn cost(&self) -> Value {
        self.run(&["doctor", "--json"]).json()["restart"]["nodes"][0].clone()
    }

    /// Applies each part of the advice that stands in backticks.
    fn follow(&mut self, advice: &str) {
        let mut settings = fs::read_to_string(&self.file).unwrap();
        for part in markdown::code(advice) {
            match part {
                "--trust-aof" => self.options.push(part.to_owned()),
                "+config|get" => settings = settings.replace("-acl", &format!("-acl {part}")),
                "~* +@all" => settings = settings.replace("default off", &format!("default off {part}")),
                line => settings += &format!("{line}\n"),
            }
        }
        fs::write(&self.file, settings).unwrap();
        self.server.restart().unwrap();
        // Nobody holds a lock, so the test skips the last quarantine.
        self.run(&["init", "--yes"]).exits(0);
    }

    /// Whether the node grants after a restart, long before a quarantine could end.
    fn survives_restart(&self) -> bool {
        self.run(&["wait"]).exits(0);
        self.server.restart().unwrap();
        let state = || self.run(&["wait", "--timeout", "0", "--json"]).json()["nodes"][0]["state"].clone();
        let is_settled = |state: &Value| state == "ready" || state == "quarantined";
        let state = poll(LIMIT, state, is_settled);
        assert!(is_settled(&state), "{state}");
        state == "ready"
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn following_the_advice_avoids_the_quarantine() {
    let trusting = &["--trust-aof"][..];
    for (settings, options, why) in [
        (RESTRICTED.to_owned(), &[][..], "appendonly no"),
        (format!("{ALLOWED}user default off\n"), trusting, "keeps nothing on disk"),
        (format!("{ALLOWED}appendonly yes\n"), &[], "appendfsync everysec"),
        (format!("{ALLOWED}{DURABLE}"), &[], "trustAof is off"),
        (
            format!("{ALLOWED}{DURABLE}no-appendfsync-on-rewrite yes\n"),
            trusting,
            "no-appendfsync-on-rewrite yes",
        ),
        (
            format!("{ALLOWED}{DURABLE}maxmemory 1gb\nmaxmemory-policy volatile-lru\n"),
            &["--trust-aof", "--allow-eviction"],
            "can evict",
        ),
    ] {
        let mut setup = Setup::new(&settings, options);
        let cost = setup.cost();
        assert!(cost["effect"] == "quarantine" && cost["quarantine_ms"] == 60_602, "{cost}");
        assert!(cost["why"].as_str().unwrap().contains(why), "{cost}");
        assert!(!setup.survives_restart(), "{cost}");

        setup.follow(cost["advice"].as_str().unwrap());
        let after = setup.cost();
        assert!(after["effect"] == "nothing" && after["advice"].is_null(), "{cost} {after}");
        assert!(setup.survives_restart(), "{cost}");
    }
}

mod io_threads_are_reported_with_their_remedy {
    use super::*;

    #[test]
    #[ignore = "second tier: needs Redis 8.8"]
    fn on_redis_8_8() {
        let settings = format!("{ALLOWED}{DURABLE}io-threads 2\n");
        let mut setup = Setup::on(RedisKind::Redis8_8, &settings, &["--trust-aof"]);
        let log = |setup: &Setup| {
            let mut command = at(&[setup.url()], &["run", "--max-ttl", "60", "--trust-aof", "--log", "text"]);
            finish(command.args(["job", "true"])).exits(0)
        };

        let report = setup.run(&["doctor"]).prints("io-threads above 1");
        assert!(!report.stdout.contains("writes to disk before it answers"), "{}", report.stdout);
        log(&setup).reports("io-threads above 1").reports("`io-threads 1`");
        let cost = setup.cost();
        assert_eq!(cost["effect"], "quarantine");
        assert!(!setup.survives_restart());

        setup.follow(cost["advice"].as_str().unwrap());
        assert_eq!(setup.cost()["effect"], "nothing");
        assert!(!log(&setup).stderr.contains("io-threads"));
        assert!(setup.survives_restart());
    }
}

#[test]
fn default_user_without_permissions_is_predicted() {
    let mut setup = Setup::new(&format!("{ALLOWED}{DURABLE}user default off\n"), &["--trust-aof"]);
    // Whether the replay needs them depends on the version of the server.
    let cost = setup.cost();
    assert_eq!(setup.survives_restart(), cost["effect"] == "nothing", "{cost}");
    setup.follow(cost["advice"].as_str().unwrap_or_default());
    assert!(setup.survives_restart(), "{cost}");
}

#[test]
fn unread_default_user_is_named_as_a_condition() {
    let user = RESTRICTED.replace("-config ", "");
    let setup = Setup::new(&format!("{user}{DURABLE}user default off\n"), &["--trust-aof"]);
    let cost = setup.cost();
    assert_eq!(setup.survives_restart(), !cost["why"].as_str().unwrap().contains("+acl|getuser"), "{cost}");
}

#[test]
fn missing_permission_for_trust_is_named() {
    let mut setup = Setup::new(&format!("{RESTRICTED}{DURABLE}"), &["--trust-aof"]);
    setup.run(&["doctor"]).exits(78).prints("No lock can be acquired now").prints("CONFIG GET");
    assert_eq!(setup.run(&["status", "--json"]).json()["readiness"]["ready"], false);
    setup.run(&["wait"]).exits(78).reports("CONFIG GET");
    let cost = setup.cost();
    assert_eq!(cost["effect"], "unusable");
    setup.follow(cost["advice"].as_str().unwrap());
    assert!(setup.survives_restart());
}

#[test]
fn one_node_that_trust_cannot_use_is_an_error() {
    let start =
        |user: &str| RedisServer::options().persistent().args(format!("--{user}").split_whitespace()).start();
    let servers = [RESTRICTED, ALLOWED, ALLOWED].map(|user| start(user).unwrap());
    let urls = servers.each_ref().map(|server| format!("redis://ops:secret@{}", server.address()));
    let run = |arguments: &[&str]| finish(at(&urls, arguments));
    run(&["init", "--yes"]).exits(0);
    run(&["doctor", "--fail-on", "error"]).exits(0);
    run(&["doctor", "--fail-on", "error", "--trust-aof"]).exits(1).prints("not every node can be used");
}

#[test]
fn lost_periods_are_predicted() {
    let mut setup = Setup::new(ALLOWED, &[]);
    let repeats_job = |setup: &Setup| {
        finish(at(&[setup.url()], &["run", "--max-ttl", "60", "--once-per", "1h", "job", "true"])).exits(0);
        setup.server.restart().unwrap();
        setup.run(&["init", "--yes"]).exits(0);
        !setup.run(&["status", "--json", "job"]).json()["periods"][0].is_object()
    };
    setup.run(&["doctor"]).prints("--once-per jobs can run again").prints("with `appendonly yes`");
    assert!(repeats_job(&setup));
    setup.follow("`appendonly yes`");
    assert!(!setup.run(&["doctor"]).stdout.contains("--once-per"));
    assert!(!repeats_job(&setup));
}

#[test]
fn hidden_settings_rule_out_trust() {
    let setup = Setup::new(&format!("{ALLOWED}{DURABLE}rename-command CONFIG \"\"\n"), &[]);
    let cost = setup.cost();
    assert!(cost["effect"] == "quarantine" && cost["why"].as_str().unwrap().contains("CONFIG GET"), "{cost}");
}

#[test]
fn fleet_gets_its_own_figures() {
    let fleet = fleet(3);
    let ran = finish(on(&fleet, &["doctor", "--fail-on", "error"])).exits(0);
    let ran =
        ran.prints("restart  each of the 3 nodes\n         grants no new locks for 30.3 s after a restart");
    ran.prints("2 back-to-back restarts stop all new locks for up to 30.3 s").prints("at least 1 min 30 s");
    let restart = finish(on(&fleet, &["doctor", "--json"])).json()["restart"].clone();
    assert!(restart["outage_ms"] == 30_302 && restart["paced_ms"] == 90_906, "{restart}");
    fleet.server(0).kill();
    let restart = finish(on(&fleet, &["doctor", "--json"])).json()["restart"].clone();
    assert!(restart["nodes"][0]["effect"] == "unknown" && restart["outage_ms"].is_null(), "{restart}");
}

#[test]
fn other_stores_and_a_missing_guard_have_their_own_cost() {
    let setup = Setup::new(ALLOWED, &[]);
    let effect = |table: &str| {
        finish(with_file(table, &["doctor", "--json"])).json()["restart"]["nodes"][0]["effect"].clone()
    };
    let redis = config(&[setup.url()], "maxExpiration = '60s'");
    assert_eq!(effect(&format!("{redis}restartGuard = false")), "lost_locks");
    assert_eq!(effect(&format!("{redis}restartGuard = true")), "quarantine");
    let directory = setup.sandbox.path("");
    assert_eq!(effect(&format!("[lock.file]\nprefix = 'redlock'\ndirectory = {directory:?}")), "nothing");
    assert_eq!(effect("[lock.memory]"), "nothing");
    #[cfg(feature = "memcached")]
    {
        let server = redlock::testing::servers::MemcachedServer::start().unwrap();
        assert_eq!(effect(&config(&[server.url()], "")), "quarantine");
    }
}

#[test]
fn doctor_predicts_no_certain_wait_before_the_aof_is_checked() {
    let setup = Setup::new(&format!("{ALLOWED}{DURABLE}"), &["--trust-aof"]);
    setup.run(&["wait"]).exits(0);
    setup.server.restart().unwrap();

    let with_trust = setup.run(&["doctor"]).stdout;
    let without = finish(at(&[setup.url()], &["doctor", "--max-ttl", "60"])).stdout;

    let text = |output: &str| output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text(&with_trust).contains("unless it can trust the AOF"), "{with_trust}");
    assert!(!text(&with_trust).contains("the wait is necessary"), "{with_trust}");
    assert!(text(&without).contains("the wait is necessary"), "{without}");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn flag_beats_variable_beats_file() {
    const VARIABLE: &str = "REDLOCK_TRUST_AOF";
    let fleet = RedisFleet::start_with(1, &RedisServer::options().persistent()).unwrap();
    let url = fleet.server(0).admin_url();
    let with_key = configured(&fleet.admin_urls(), "trustAof = false", &["doctor"]);
    let mut with_variable = redlock(["doctor"]);
    with_variable.env("REDLOCK_NODES", &url);
    let sandbox = Sandbox::new();
    let mut with_config = redlock(["doctor", "--config"]);
    with_config.arg(sandbox.write("lock.toml", &config(&fleet.admin_urls(), "trustAof = true")));
    let with_option = redlock(["doctor", "--nodes", &url]);

    for (mut doctor, by_default) in
        [(with_option, false), (with_variable, false), (with_key, false), (with_config, true)]
    {
        let trusts =
            |doctor: &mut Command| finish(doctor).json()["restart"]["nodes"][0]["effect"] == "nothing";

        assert_eq!(trusts(doctor.arg("--json")), by_default);
        assert!(trusts(doctor.env(VARIABLE, "True")));
        finish(doctor.env(VARIABLE, "")).exits(78).reports("REDLOCK_TRUST_AOF: expected true, false, 1 or 0");
        assert!(!trusts(doctor.env(VARIABLE, "0")));
        assert!(trusts(doctor.arg("--trust-aof")));
    }

    assert!(fleet.server(0).keys().unwrap().is_empty(), "doctor writes nothing");
}
