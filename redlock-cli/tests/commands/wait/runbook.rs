//! The rolling restart of `docs/operations.md`, on servers without persistence.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use redlock::testing::servers::RedisFleet;
use redlock_testkit::markdown;

use crate::support::{Process, SHORT_TTL, Sandbox, client, config, evict, fleet, path};

/// The loop of the page. Its `ssh` prints the host, and waits until the test has restarted that
/// server.
fn start_loop(sandbox: &Sandbox, fleet: &RedisFleet, max_ttl: Duration) -> Process {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operations.md")).unwrap();
    let mut blocks = markdown::blocks(&page, "sh").into_iter();
    let script = blocks.find(|block| block.contains(r#"ssh "$host" sudo systemctl restart"#)).unwrap();
    let config = config(&fleet.urls(), &format!("expiration = '{max_ttl:?}'\nmaxExpiration = '{max_ttl:?}'"));
    let mut shell = Command::new("sh");
    shell
        .arg("-c")
        .arg(format!("ssh() {{ echo \"restart $1\"; read -r code; return \"$code\"; }}\n{script}"));
    shell.env_clear().env("PATH", path());
    shell.current_dir(sandbox.path(""));
    Process::start(shell.env("REDLOCK_CONFIG", sandbox.write("etc.toml", &config)))
}

/// Waits until the loop restarts a server. Returns `false` at its end.
fn asks_for_restart(script: &mut Process) -> bool {
    std::iter::repeat_with(|| script.line())
        .take_while(|line| !line.is_empty())
        .any(|line| line.starts_with("restart "))
}

#[test]
#[ignore = "second tier: needs real time"]
fn rolling_restart_keeps_locks_and_leader() {
    let (fleet, sandbox) = (RedisFleet::start(3).unwrap(), Sandbox::new());
    let builder = client(&fleet.urls()).ttl(SHORT_TTL).max_ttl(SHORT_TTL);
    let leader = builder.clone().init_blocking().unwrap();
    let leadership = leader.election("leader").campaign().unwrap();
    let client = builder.build_blocking().unwrap();
    let is_over = AtomicBool::new(false);

    let results = thread::scope(|scope| {
        let requests = scope.spawn(|| {
            let mut results = Vec::new();
            while !is_over.load(Ordering::SeqCst) {
                // Restarts without pacing would stop locks for twice this time.
                let guard = client.lock("job").wait_at_most(SHORT_TTL / 2).acquire();
                results.push(guard.map(|guard| guard.fencing_token()).map_err(|error| error.to_string()));
                thread::sleep(Duration::from_millis(30));
            }
            results
        });

        let restarts = scope.spawn(|| {
            let mut script = start_loop(&sandbox, &fleet, SHORT_TTL);
            for server in &fleet {
                assert!(asks_for_restart(&mut script), "{}", script.finish());
                assert_eq!(super::states(&fleet.urls()), ["admitted"; 3]);
                server.restart().unwrap();
                script.say("0");
            }
            script.finish().exits(0);
        });

        let restarts = restarts.join();
        is_over.store(true, Ordering::SeqCst);
        restarts.unwrap();
        requests.join().unwrap()
    });

    let tokens: Vec<_> = results.into_iter().map(Result::unwrap).collect();
    assert!(tokens.len() > 10 && tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
    assert!(leadership.is_valid());
    assert_eq!(super::states(&fleet.urls()), ["admitted"; 3]);
}

#[test]
fn loop_stops_when_a_node_is_unusable() {
    let fleet = fleet(3);
    let sandbox = Sandbox::new();
    let mut script = start_loop(&sandbox, &fleet, Duration::from_secs(30));
    assert!(asks_for_restart(&mut script));
    // The server comes back with a setting that clients refuse.
    fleet.server(0).restart().unwrap();
    evict(fleet.server(0));
    script.say("0");
    assert!(!asks_for_restart(&mut script));
    script.finish().exits(78).reports("maxmemory-policy");
}
