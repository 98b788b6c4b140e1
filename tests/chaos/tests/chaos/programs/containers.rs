//! A program that is `docker run IMAGE`.

use std::fs;
use std::path::Path;
use std::process::Command;

use redlock_testkit::child::finish;
use redlock_testkit::support::eventually;
use rustix::process::Signal;

use super::run::{PRELUDE, Run, TOOL};

const WORKFLOW: &str = include_str!("../../../examples/workflow.yml");
const MANUAL: &str = include_str!("../../../README.md");
/// The command that the manual and the errors give for `--listen`.
const GATEWAY: &str = "ip -4 -brief address show docker0 | awk -F '[ /]+' '{print $3}'";

/// A correct lock on one node.
const SERVICE: &str = r#"
use_node
trap 'echo terminated; exit' TERM
redis() { printf '%s\r\n' "$*" >&4; read -r reply <&4 || exit 1; }
validity() { left=$((CHAOS_TTL_MS * 9 / 10 - (${EPOCHREALTIME/./} - start) / 1000)); ((left > 0)) || left=0; }
release="if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
while sleep 0.1; do
    start=${EPOCHREALTIME/./}
    redis SET job "$CHAOS_CLIENT-$start" NX PX "$CHAOS_TTL_MS"
    validity
    [[ $reply == +OK* && $left -gt CHAOS_TTL_MS/4 ]] || continue
    report enter job
    validity
    report valid "$left"
    sleep 0.1
    report leave
    redis EVAL "\"$release\"" 1 job "$CHAOS_CLIENT-$start"
done
"#;

fn shell(script: &str) -> String {
    finish(Command::new("bash").args(["-euo", "pipefail", "-c", script])).exits(0).stdout.trim().to_owned()
}

/// An image with this machine's `bash` and `sleep`. Its name is also a label of its containers.
struct Image(String);

impl Image {
    fn new() -> Self {
        let name = format!("redlock-test-{:x}", rand::random::<u64>());
        shell(&format!(
            "{{ echo /bin/bash; echo /bin/sleep; ldd /bin/bash /bin/sleep | grep -o '/[^ ]*\\.so[^ ]*'; }} | sort -u |
             tar -c --dereference --files-from - | docker import --change 'LABEL {name}=1' - {name}"
        ));
        Self(name)
    }

    fn run(&self, options: &str, docker_options: &[&str], script: &str) -> Run {
        let script = format!("{PRELUDE}{script}");
        let program = [&["docker", "run"], docker_options, &[&self.0, "/bin/bash", "-c", &script]].concat();
        Run::start(&format!("--nodes 1 --timeout 2m {options}"), &program, &[])
    }

    /// The ids of its containers that match the filters.
    fn containers(&self, filters: &str) -> String {
        shell(&format!("docker ps --all --quiet --filter label={} {filters}", self.0))
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rmi", &format!("{}:service", self.0), &self.0]).output();
    }
}

#[test]
fn unusable_docker_commands_are_refused() {
    assert!(MANUAL.contains(GATEWAY));
    for (arguments, expected) in [
        ("run --rm", "names no image"),
        ("run -itd image", "remove -d from"),
        ("run --name=a image", "remove --name from"),
        ("run --restart always image", "remove --restart from"),
        ("run --network backend image", GATEWAY),
        ("compose up", "only if the program is `docker run"),
    ] {
        let program: Vec<_> = ["docker"].into_iter().chain(arguments.split(' ')).collect();
        Run::start("", &program, &[]).expect_reason("error", expected);
    }
}

#[test]
fn listening_on_all_addresses_is_refused() {
    Run::start("--listen 0.0.0.0", &["true"], &[]).expect_reason("error", "expected one address");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_program_that_never_connects_gets_advice() {
    Run::start("--nodes 1", &["false"], &[])
        .expect_reason("error", "make `docker run IMAGE` itself the program");
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
fn kills_and_ctrl_c_reach_programs_in_containers() {
    let (image, gateway) = (Image::new(), shell(GATEWAY));
    let options = format!("--listen {gateway} --clients 1 --for 10m --ttl 1s --faults client-kill");
    let mut run = image.run(&options, &["--rm", "--network", "bridge"], SERVICE);
    run.wait_for_faults("client-kill", 1);
    let first = image.containers("");
    run.wait_for_faults("client-kill", 2);
    assert!(first.lines().all(|id| !image.containers("").contains(id)), "{first} has survived");
    run.signal(Signal::INT);
    assert!(run.expect(2, "inconclusive")["holds"].as_u64() > Some(0));
    assert_eq!(image.containers(""), "");
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
fn a_killed_tool_leaves_nothing_paused_in_containers() {
    let image = Image::new();
    let run = image.run("--clients 1 --for 10m --faults client-pause", &[], SERVICE);
    eventually("the container is paused", || !image.containers("--filter status=paused").is_empty());
    run.signal(Signal::KILL);
    eventually("the container is gone", || image.containers("").is_empty());
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
fn unreachable_proxies_are_explained_in_containers() {
    let (image, gateway) = (Image::new(), shell(GATEWAY));
    let mut run = image.run(&format!("--listen {gateway} --clients 1"), &["--network", "none"], "exit 1");
    run.expect_reason("error", "Check its --network");
    assert_eq!(image.containers(""), "");
}

#[test]
fn the_workflow_installs_this_package() {
    let package = WORKFLOW.split_once("cargo install --path .redlock/").unwrap().1.split(' ').next().unwrap();
    assert!(Path::new(env!("CARGO_MANIFEST_DIR")).ends_with(package));
}

/// Runs each step apart from the installation.
#[test]
#[ignore = "second tier: needs a Docker engine"]
fn the_workflow_passes_a_correct_service_in_containers() {
    let (image, folder) = (Image::new(), tempfile::tempdir().unwrap());
    let dockerfile = format!("FROM {}\nCOPY service /\nCMD [\"/bin/bash\", \"/service\"]\n", image.0);
    fs::write(folder.path().join("Dockerfile"), dockerfile).unwrap();
    fs::write(folder.path().join("service"), format!("{PRELUDE}{SERVICE}")).unwrap();

    let steps =
        WORKFLOW.lines().filter_map(|line| line.trim().strip_prefix("run: ")).filter(|step| *step != "|");
    let output = shell(&format!(
        "cd {}; IMAGE={}:service
         redlock-chaos() {{ {} --nodes 1 --clients 2 --seed 1 --until-handovers 5 --show-output \"$@\" 2>&1; }}
         {}",
        shlex::try_quote(folder.path().to_str().unwrap()).unwrap(),
        image.0,
        shlex::try_quote(TOOL).unwrap(),
        steps.collect::<Vec<_>>().join("\n")
    ));

    assert!(output.contains("PASSED") && output.contains("terminated"), "{output}");
    let (_, artifact) = WORKFLOW.rsplit_once("path: ").unwrap();
    assert!(folder.path().join(artifact.trim()).exists());
    assert_eq!(image.containers(""), "");
}

#[test]
#[ignore = "second tier: needs a Docker engine"]
fn graceful_stop_reaches_programs_in_containers() {
    let image = Image::new();
    let mut run =
        image.run("--clients 2 --faults client-stop --until-handovers 2 --show-output", &[], SERVICE);
    run.expect(0, "passed");

    assert!(run.read("stderr").split_once("faults repaired").unwrap().0.contains("terminated"));
    assert_eq!(image.containers(""), "");
}
