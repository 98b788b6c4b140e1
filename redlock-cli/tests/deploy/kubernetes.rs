//! Restarts, failures and the runbook's commands, on the pods of the manifests.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::manifests::{object, parse, text, user};
use crate::page;
use crate::support::{Finished, PATIENCE, WORKS, deploy, eventually, read, tokens, words};

/// A command for `redlock run`. The image has no other program that ends by itself.
const JOB: &str = "redlock --version";

/// Waits until a replica works. Fails if there is another one, or if one has worked before.
fn leader(cluster: &Cluster, replicas: &[String]) -> String {
    let mut starts = Vec::new();
    eventually("a replica works", || {
        starts = replicas.iter().flat_map(|pod| vec![pod; cluster.log(pod).matches(WORKS).count()]).collect();
        !starts.is_empty()
    });
    assert_eq!(starts.len(), 1, "the service was started in {starts:?}");
    assert!(!cluster.log(starts[0]).contains("got SIGTERM"));
    starts[0].clone()
}

/// Lets the service ignore SIGTERM, and adds the probe and the check that `reports.yaml` offers in
/// comments.
fn adapt_reports(object: &mut Value) {
    if object["kind"] == "Deployment" {
        let manifest = read(deploy("kubernetes/reports.yaml"));
        let probe = manifest.lines().find_map(|line| line.trim().strip_prefix("# readinessProbe: ")).unwrap();
        let container = &mut object["spec"]["template"]["spec"]["containers"][0];
        container["readinessProbe"] = parse(probe).remove(0);
        for option in manifest.lines().filter_map(|line| line.trim().strip_prefix("# - ")) {
            container["args"].as_array_mut().unwrap().insert(0, parse(option).remove(0));
        }
        container["env"].as_array_mut().unwrap().push(json!({"name": "REPORTS_IGNORES_TERM", "value": "1"}));
    }
}

fn assert_only_ready(cluster: &Cluster, replicas: &[String], leader: &str) {
    cluster.wait_until_ready(leader);
    assert!(replicas.iter().all(|pod| pod == leader || !cluster.probe(pod, "readinessProbe")));
}

/// Runs `redlock` in a client's pod.
fn in_pod(cluster: &Cluster, pod: &str, arguments: &str) -> Finished {
    cluster.exec(pod, &words(&format!("redlock {arguments}")), "")
}

fn replace(cluster: &mut Cluster, pod: &str) {
    cluster.delete(pod);
    cluster.start(pod);
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
pub(crate) fn restarts_keep_the_leader_in_containers() {
    let mut cluster = Cluster::set_up(adapt_reports);
    let (nodes, replicas) = (cluster.pods_of("redlock-redis"), cluster.pods_of("reports"));
    let first = leader(&cluster, &replicas);

    for node in nodes.iter().rev() {
        replace(&mut cluster, node);
        cluster.wait_until_ready(node);
    }
    // A quarantine would last longer than this.
    cluster.redlock(&format!("wait --timeout {PATIENCE}")).exits(0);

    // A damaged AOF stops the node. On an empty volume it gets a quarantine, and the others go on.
    let node = &nodes[0];
    cluster.delete(node);
    cluster.on_volume(node, "truncate --no-create --size -3 /data/*.aof /data/*/*.incr.aof");
    cluster.start(node);
    eventually("the node ends", || !cluster.is_running(node));
    assert!(cluster.delete(node).contains("Unexpected end of file"));
    cluster.delete_volume(node);
    cluster.start(node);
    cluster.wait_until_ready(node);
    in_pod(&cluster, &first, "wait --timeout 2s").exits(69).reports("quarantine");
    assert!(replicas.iter().all(|pod| cluster.probe(pod, "startupProbe")));
    in_pod(&cluster, &first, &format!("run -w {PATIENCE} free -- {JOB}")).exits(0);

    assert_eq!(leader(&cluster, &replicas), first);
    assert!(nodes.iter().chain(&replicas).all(|pod| cluster.probe(pod, "livenessProbe")));
    assert_only_ready(&cluster, &replicas, &first);

    // The service ignores SIGTERM, so redlock has to kill it and resign within the grace period.
    let log = cluster.delete(&first);
    assert_eq!(log.matches("got SIGTERM").count(), 1, "{log}");
    let holder = cluster.redlock("status reports").exits(0).stdout;
    assert!(!holder.contains(&format!("held by {first}")), "{holder}");
    let others: Vec<String> = replicas.into_iter().filter(|pod| *pod != first).collect();
    let next = leader(&cluster, &others);
    assert!(tokens(&cluster.log(&next)) > tokens(&log));
    assert_only_ready(&cluster, &others, &next);
}

/// Runs `redis-cli` on a node, in the way and as the user that the runbook names.
fn admin(cluster: &Cluster, node: &str, arguments: &str) -> Finished {
    let line = page::block("runbook.md", "kubectl exec");
    let (_, line) = line.rsplit_once(" -- ").unwrap();
    let line = words(&line.replace("COMMAND", arguments));
    let name = &line[line.iter().position(|word| word == "--user").unwrap() + 1];
    cluster.exec(node, &line, &format!("{}\n", user(name).0.unwrap()))
}

/// The inline code of the pages for operators.
fn operator_code() -> std::collections::BTreeSet<String> {
    ["operations.md", "runbook.md"].into_iter().flat_map(page::code).collect()
}

/// Runs one command of the runbook as its user. It must not reply with an error.
fn administer(cluster: &Cluster, node: &str, command: &str) -> Finished {
    assert!(operator_code().contains(command), "the runbook has no {command}");
    let old = user("locker").0.unwrap();
    let command = command.replace("OLD", &old).replace("LIMIT", "300mb").replace("FILE", "/data/backup.rdb");
    admin(cluster, node, &format!("-e {}", command.trim_start_matches("redis-cli "))).exits(0)
}

fn rotate_password(cluster: &Cluster, nodes: &[String]) {
    let on_all = |command| nodes.iter().for_each(|node| drop(administer(cluster, node, command)));
    let secret = object("Secret", "redlock-redis-users");
    let users = text(&secret["stringData"]["users.acl"]);
    let old = format!("user locker reset on >{} ", user("locker").0.unwrap());
    on_all("ACL SETUSER locker >NEW");
    cluster.set_key("redlock-client", "password", "NEW");
    on_all("ACL SETUSER locker <OLD");
    cluster.set_key("redlock-redis-users", "users.acl", &users.replace(&old, "user locker reset on >NEW "));
    on_all("CLIENT KILL USER locker");
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
pub(crate) fn runbook_works_in_containers() {
    let mut cluster = Cluster::set_up(|_| {});
    let (nodes, replicas) = (cluster.pods_of("redlock-redis"), cluster.pods_of("reports"));
    let first = leader(&cluster, &replicas);

    // Everything below also shows that clients and a restarted node use the new password.
    rotate_password(&cluster, &nodes);
    replace(&mut cluster, &nodes[0]);
    for node in &nodes {
        eventually("the replicas log in again", || {
            let clients = admin(&cluster, node, "CLIENT LIST").stdout;
            let lockers = clients.lines().filter(|line| line.contains(" user=locker "));
            let hosts = lockers.filter_map(|line| line.split_once(" addr=")?.1.split(':').next());
            hosts.collect::<BTreeSet<_>>().len() == replicas.len()
        });
    }

    let last = format!("{}.redlock-redis:6379", nodes[4]);
    let commands = [
        (format!("wait --timeout {PATIENCE}"), 0, ""),
        ("doctor --try --fail-on error".to_owned(), 0, "Locks work"),
        ("status reports".to_owned(), 0, first.as_str()),
        ("observe --once reports".to_owned(), 0, first.as_str()),
        ("init --yes".to_owned(), 0, "nothing was changed"),
        ("list".to_owned(), 0, "reports"),
        ("man run".to_owned(), 0, ".TH"),
        (format!("run --once-per 1h -w {PATIENCE} nightly -- {JOB}"), 0, "redlock "),
        ("reset nightly".to_owned(), 0, ""),
        ("revoke nightly".to_owned(), 0, "nobody holds"),
        (format!("nodes remove redis://{last} --step 1 --yes"), 75, "nodeSet = 1"),
        ("nodes status".to_owned(), 0, ""),
    ];
    for (command, code, text) in &commands {
        let ran = in_pod(&cluster, &replicas[0], command).exits(*code).prints(text);
        assert!(!format!("{}{}", ran.stdout, ran.stderr).contains("+scan"), "{ran}");
    }
    for node in &nodes {
        // A refused command could go unnoticed: clients then poll, or skip a check.
        let refusals = admin(&cluster, node, "ACL LOG").exits(0).stdout;
        assert!(!refusals.lines().any(|line| ["command", "key"].contains(&line)), "{refusals}");
    }

    // Setting up has run `elect`, and the test of restarts runs `leading`.
    let run: Vec<&str> =
        commands.iter().map(|(command, ..)| command.as_str()).chain(["elect", "leading"]).collect();
    let spans = operator_code();
    for subcommand in spans.iter().filter_map(|span| span.strip_prefix("redlock ")?.split(' ').next()) {
        assert!(
            run.iter().any(|command| command.starts_with(subcommand)),
            "nothing runs redlock {subcommand}"
        );
    }

    // The server knows which of the runbook's words are its commands.
    let known = admin(&cluster, &nodes[4], "COMMAND").stdout;
    let is_command = |span: &&String| {
        let first = span.split(' ').next().unwrap();
        span.starts_with("redis-cli -")
            || first == first.to_uppercase() && known.lines().any(|name| name == first.to_lowercase())
    };
    // The rotation has run the first kind, and the page forbids the second.
    let is_new = |span: &&String| !span.starts_with("ACL SETUSER locker") && *span != "SWAPDB";
    let commands: Vec<&String> = spans.iter().filter(is_command).filter(is_new).collect();
    assert!(commands.iter().any(|command| *command == "FLUSHALL"), "{commands:?}");
    for command in commands {
        eventually("no snapshot is being written", || {
            admin(&cluster, &nodes[4], "INFO persistence").stdout.contains("rdb_bgsave_in_progress:0")
        });
        administer(&cluster, &nodes[4], command);
    }
    assert_eq!(leader(&cluster, &replicas), first);
}
