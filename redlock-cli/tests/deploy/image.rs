//! The Dockerfile. `.ci/image` builds it, and runs these tests on the result.

use std::time::Duration;

use crate::docker::{Sandbox, docker};
use crate::support::{
    self, PATIENCE, WORKS, deploy, eventually, finish, read, root, stop_timeout, tokens, words,
};

fn instructions() -> Vec<(String, String)> {
    let text = read(deploy("Dockerfile"));
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let lines = lines.map(|line| line.split_once(' ').unwrap());
    lines.map(|(word, rest)| (word.to_owned(), rest.to_owned())).collect()
}

#[test]
fn image_is_multi_stage_and_runs_without_root() {
    let all = instructions();
    assert_eq!(all.iter().filter(|(word, _)| word == "FROM").count(), 2);
    let last = all.iter().rposition(|(word, _)| word == "FROM").unwrap();
    let of_last: Vec<&(String, String)> = all[last..].iter().collect();
    let user = of_last.iter().find(|(word, _)| word == "USER").unwrap();
    assert!(user.1.split(':').all(|id| id.parse::<u32>().unwrap() > 0), "{user:?}");
    assert!(
        of_last.iter().any(|(word, rest)| word == "ENTRYPOINT" && rest == "[\"/usr/local/bin/redlock\"]")
    );
    // The base image has no shell.
    assert!(of_last.iter().all(|(word, _)| word != "RUN"));
    assert!(all.iter().all(|(_, rest)| !rest.contains(":latest")));
}

#[test]
fn image_uses_the_required_compiler() {
    let cargo = read(root().join("Cargo.toml"));
    let wanted =
        cargo.lines().find_map(|line| line.strip_prefix("rust-version = \"")).unwrap().trim_end_matches('"');
    let dockerfile = read(deploy("Dockerfile"));
    assert!(dockerfile.contains(&format!("rust:{wanted}-")), "rust-version is {wanted}");
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
pub(crate) fn proposed_command_leads_in_containers() {
    let sandbox = Sandbox::new();
    let (redis, redlock) = (sandbox.redis_image(), sandbox.redlock_image());
    let service = sandbox.service_image(&redlock);
    let dockerfile = read(deploy("Dockerfile"));
    let comment = support::instructions(&dockerfile);
    let line = comment.iter().find_map(|line| line.strip_prefix("docker run ")).unwrap();
    let (options, example) = line.split_once(" redlock ").unwrap();
    let (_, nodes) = options.split_once("REDLOCK_NODES=").unwrap();
    for node in nodes.split([',', ' ']).take(3) {
        let (mut run, _) = sandbox.run();
        run.args(["--detach", "--network-alias", node, &redis]);
        finish(run.args(words("redis-server --protected-mode no"))).exits(0);
    }
    let run = |more: &str| finish(sandbox.run().0.args(words(options)).args(words(more)));
    run(&format!("{redlock} init --yes")).exits(0);
    run(&format!("{redlock} {example}")).exits(0);
    run(&redlock).exits(0).prints("Usage");

    let leader = run(&format!("--detach --rm=false {service}")).exits(0).stdout;
    let log = || docker(&["logs", leader.trim()]).exits(0).stdout;
    eventually("the service works", || log().contains(WORKS));
    assert!(tokens(&log())[0] > 0);
    run(&format!("{redlock} run -w 1 reports -- redlock --version")).exits(1);
    docker(&["stop", leader.trim()]).exits(0);
    assert!(log().contains("got SIGTERM"));
    assert_eq!(docker(&["wait", leader.trim()]).stdout.trim(), "0");
    run(&format!("{redlock} run -w {PATIENCE} reports -- redlock --version")).exits(0);

    let proposed = comment.iter().find_map(|line| line.strip_prefix("CMD ")).unwrap();
    let proposed: Vec<String> = serde_json::from_str(proposed).unwrap();
    assert!(stop_timeout(&proposed) < Duration::from_secs(10), "`docker stop` kills after 10 s");
}
