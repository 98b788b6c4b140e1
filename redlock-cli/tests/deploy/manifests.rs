//! Reads the Kubernetes manifests, and checks the settings that only a scheduler would carry out.

use std::fs;
use std::path::Path;
use std::time::Duration;

use saphyr::{LoadableYamlNode as _, YamlOwned};
use serde_json::{Value, json};

use crate::support::{deploy, files_in, finish, instructions, read, seconds, shell, stop_timeout};

fn to_json(node: &YamlOwned) -> Value {
    if let Some(map) = node.as_mapping() {
        map.iter().map(|(key, value)| (key.as_str().unwrap(), to_json(value))).collect()
    } else if let Some(list) = node.as_sequence() {
        list.iter().map(to_json).collect()
    } else {
        let scalar = node.as_str().map(Value::from).or(node.as_integer().map(Value::from));
        scalar.or(node.as_bool().map(Value::from)).unwrap_or_else(|| panic!("unexpected value {node:?}"))
    }
}

pub(crate) fn parse(yaml: &str) -> Vec<Value> {
    YamlOwned::load_from_str(yaml).unwrap().iter().map(to_json).collect()
}

pub(crate) fn objects_in(file: &str) -> Vec<Value> {
    let objects = parse(&read(deploy("kubernetes").join(file)));
    assert!(objects.iter().all(|object| object["apiVersion"].is_string()), "{file}");
    objects
}

pub(crate) fn all_objects() -> Vec<Value> {
    let files = files_in(&deploy("kubernetes"));
    files.iter().filter(|file| file.ends_with(".yaml")).flat_map(|file| objects_in(file)).collect()
}

pub(crate) fn object(kind: &str, name: &str) -> Value {
    let is_wanted = |object: &Value| object["kind"] == kind && object["metadata"]["name"] == name;
    all_objects().into_iter().find(is_wanted).unwrap_or_else(|| panic!("there is no {kind} {name}"))
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not text"))
}

/// The items of a list that may be absent.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The entries of a map that may be absent.
pub(crate) fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

pub(crate) fn texts(list: &Value) -> Vec<String> {
    items(list).map(|item| text(item).to_owned()).collect()
}

/// The pod template of each workload.
pub(crate) fn all_pods() -> Vec<Value> {
    let template = |object: &Value| {
        let workload = object["spec"].get("jobTemplate").unwrap_or(object);
        workload["spec"].get("template").cloned()
    };
    all_objects().iter().filter_map(template).collect()
}

pub(crate) fn service_pod() -> Value {
    object("Deployment", "reports")["spec"]["template"].take()
}

pub(crate) fn job_pod() -> Value {
    object("CronJob", "nightly")["spec"]["jobTemplate"]["spec"]["template"].take()
}

/// The main container of a pod.
pub(crate) fn container(pod: &Value) -> &Value {
    &pod["spec"]["containers"][0]
}

pub(crate) fn command_line(pod: &Value) -> Vec<String> {
    [texts(&container(pod)["command"]), texts(&container(pod)["args"])].concat()
}

/// The password and the permissions of a user in `users.acl`.
pub(crate) fn user(name: &str) -> (Option<String>, String) {
    let secret = object("Secret", "redlock-redis-users");
    let mut lines = text(&secret["stringData"]["users.acl"]).lines();
    let rule = lines.find_map(|line| line.strip_prefix(&format!("user {name} "))).unwrap();
    match rule.strip_prefix("reset on >").and_then(|rest| rest.split_once(' ')) {
        Some((password, permissions)) => (Some(password.to_owned()), permissions.to_owned()),
        None => (None, rule.to_owned()),
    }
}

/// The block of commands at the top of `redis.yaml` that begins with this text.
pub(crate) fn recipe(start: &str) -> String {
    let manifest = read(deploy("kubernetes/redis.yaml"));
    let mut blocks = manifest.split("\n#\n").map(|paragraph| instructions(paragraph).join("\n"));
    blocks.find(|block| block.starts_with(start)).unwrap()
}

/// Writes an executable script. A child does that: the file would be busy if another test forked
/// while it was open here.
pub(crate) fn install(folder: &Path, name: &str, script: &str) {
    finish(shell(r#"printf '#!/bin/sh\n%s\n' "$1" >"$0"; chmod +x "$0""#, folder).args([name, script]))
        .exits(0);
}

/// Runs the script `kubectl-redlock` with a kubectl that records its arguments. Returns the pod
/// that those describe.
pub(crate) fn one_off_pod(arguments: &[String]) -> Value {
    let folder = tempfile::tempdir().unwrap();
    let kubectl = r#"case $1 in get) echo 75 ;; logs) echo {} ;; *) printf '%s\0' "$@" >"$1" ;; esac"#;
    install(folder.path(), "kubectl", kubectl);
    let mut script = shell(r#""$0" "$@""#, folder.path());
    assert_eq!(
        finish(script.arg(deploy("kubernetes/kubectl-redlock")).args(arguments)).exits(75).stdout,
        "{}\n"
    );
    assert!(folder.path().join("delete").exists());
    let printed = read(folder.path().join("run"));
    let words: Vec<&str> = printed.split_terminator('\0').collect();
    let (options, command) = words.split_at(words.iter().position(|word| *word == "--").unwrap());
    let option = |name: &str| options.iter().find_map(|word| word.strip_prefix(name)).unwrap();
    assert_eq!((options[0], option("--override-type="), option("--command")), ("run", "strategic", ""));
    let mut pod: Value = serde_json::from_str(option("--overrides=")).unwrap();
    pod["metadata"]["labels"] =
        option("--labels=").split(',').map(|label| label.split_once('=').unwrap()).collect();
    // kubectl merges containers by name.
    let container = &mut pod["spec"]["containers"][0];
    assert_eq!(container["name"], options[1]);
    container["image"] = json!(option("--image="));
    container["command"] = json!(command[1..]);
    pod
}

#[test]
fn nodes_are_spread_out_and_stop_one_at_a_time() {
    let redis = &object("StatefulSet", "redlock-redis")["spec"];
    let affinity = &redis["template"]["spec"]["affinity"]["podAntiAffinity"];
    let apart = &affinity["requiredDuringSchedulingIgnoredDuringExecution"][0];
    let budget = &object("PodDisruptionBudget", "redlock-redis")["spec"];
    assert_eq!(redis["replicas"], 5);
    assert_eq!(redis["updateStrategy"]["type"], "OnDelete");
    assert_eq!(apart["topologyKey"], "kubernetes.io/hostname");
    assert_eq!(budget["maxUnavailable"], 1);
    assert_eq!([&budget["selector"], &apart["labelSelector"]], [&redis["selector"]; 2]);
    assert!(crate::policy::has_labels(&redis["template"], &redis["selector"]["matchLabels"]));
}

#[test]
fn plugin_keeps_messages_out_of_json() {
    let folder = tempfile::tempdir().unwrap();
    let document = format!("{:#}\n", json!({"locks": [{"name": "a\\b"}, [], [-1.5, null, "text"]]}));
    let messages = "redlock: too few nodes reply\n  [::1]:6379: refused\n";
    let log = document.replacen('\n', &format!("\n{messages}"), 1);
    fs::write(folder.path().join("log"), log).unwrap();
    for (end, code) in [("true", 0), ("false", 69)] {
        install(folder.path(), "kubectl", &format!("case $1 in get) echo 0 ;; logs) cat log; {end} ;; esac"));
        let mut script = shell(r#""$0" list --json"#, folder.path());
        let output = finish(script.arg(deploy("kubernetes/kubectl-redlock"))).exits(code);
        assert_eq!(output.stdout, document);
        assert_eq!(output.stderr, messages);
    }
}

#[test]
fn small_cluster_loses_only_the_placement() {
    let folder = tempfile::tempdir().unwrap();
    fs::copy(deploy("kubernetes/redis.yaml"), folder.path().join("redis.yaml")).unwrap();
    finish(shell(&recipe("sed"), folder.path())).exits(0);
    let mut expected = objects_in("redis.yaml");
    let pod = expected.iter_mut().find_map(|object| object.pointer_mut("/spec/template/spec")).unwrap();
    for rule in ["affinity", "topologySpreadConstraints"] {
        pod.as_object_mut().unwrap().remove(rule).unwrap();
    }
    assert_eq!(parse(&read(folder.path().join("redis.yaml"))), expected);
}

#[test]
fn acl_file_suits_redis_6_0() {
    for name in ["default", "locker", "admin"] {
        let (_, rule) = user(name);
        assert!(!rule.contains(['&', '%', '(']) && !rule.contains("channels"), "{rule}");
    }
}

#[test]
fn readiness_outlasts_a_quarantine() {
    let secret = object("Secret", "redlock-client");
    let mut lines = text(&secret["stringData"]["etc.toml"]).lines();
    let longest =
        seconds(lines.find_map(|line| line.strip_prefix("maxExpiration = ")).unwrap().trim_matches('"'));
    let redis = object("StatefulSet", "redlock-redis");
    let delay = &container(&redis["spec"]["template"])["readinessProbe"]["initialDelaySeconds"];
    // Clocks may drift, and clients need some time to notice.
    assert!(Duration::from_secs(delay.as_u64().unwrap()) >= longest + longest / 3);
    // Clients must find the node before it is ready.
    assert_eq!(object("Service", "redlock-redis")["spec"]["publishNotReadyAddresses"], true);
}

#[test]
fn grace_period_leaves_time_to_resign() {
    for pod in [service_pod(), job_pod()] {
        let period = Duration::from_secs(pod["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap());
        assert!(period >= stop_timeout(&command_line(&pod)) + Duration::from_secs(5));
    }
}

#[test]
fn pods_have_no_privileges() {
    for pod in all_pods().into_iter().chain([one_off_pod(&[])]) {
        assert_eq!(pod["spec"]["securityContext"]["runAsNonRoot"], true);
        assert_eq!(pod["spec"]["automountServiceAccountToken"], false);

        for container in items(&pod["spec"]["containers"]) {
            let rights = &container["securityContext"];
            assert_eq!(rights["allowPrivilegeEscalation"], false);
            assert_eq!(rights["readOnlyRootFilesystem"], true);
            assert_eq!(rights["capabilities"]["drop"][0], "ALL");
            assert!(!text(&container["image"]).ends_with(":latest"));
        }
    }
}

#[test]
fn pods_state_the_resources_that_a_quota_needs() {
    for pod in all_pods().into_iter().chain([one_off_pod(&[])]) {
        for container in items(&pod["spec"]["containers"]) {
            for resource in ["/requests/cpu", "/requests/memory", "/limits/memory"] {
                assert!(container["resources"].pointer(resource).is_some(), "no {resource} in {container}");
            }
        }
    }
}

#[test]
fn standbys_do_not_block_a_rollout() {
    let reports = &object("Deployment", "reports")["spec"];
    assert!(reports["replicas"].as_u64().unwrap() >= 2);
    assert!(container(&reports["template"]).get("readinessProbe").is_none());
}
