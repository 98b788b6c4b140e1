//! Starts the tool in a temporary directory, and reads its JSON.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use redlock_testkit::child::{EXIT_TIMEOUT, Process, path_with};
use redlock_testkit::support::poll;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

pub(super) const TOOL: &str = env!("CARGO_BIN_EXE_redlock-chaos");
/// A client whose variants have known bugs, or none.
pub(super) const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bugs/buggy_client.py");

/// Bash that connects to the tool, and defines `report` and `use_node`.
pub(super) const PRELUDE: &str = r#"
exec 3<>"/dev/tcp/${CHAOS_REPORT/://}"
report() { echo "$*" >&3; read -r _ <&3; }
use_node() { exec 4<>"/dev/tcp/${CHAOS_NODES/://}"; }
"#;

/// A program of another package of the workspace.
pub(super) fn built(name: &str) -> PathBuf {
    let path = Path::new(TOOL).with_file_name(name);
    assert!(path.exists(), "{} is missing; run `cargo build --workspace --bin {name}`", path.display());
    path
}

pub(super) struct Run {
    process: Process,
    folder: TempDir,
}

impl Run {
    /// `options` has the syntax of a shell.
    pub(super) fn start(options: &str, program: &[&str], variables: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = |name| File::create(folder.path().join(name)).unwrap();
        let process = Process::spawn(
            Command::new(TOOL)
                .args(["--json", "--report", "report.html"])
                .args((!options.contains("--seed")).then_some("--seed=1"))
                .args(shlex::split(options).unwrap())
                .arg("--")
                .args(program)
                .env("PATH", path_with(TOOL))
                .envs(variables.iter().copied())
                .current_dir(&folder)
                .stdout(file("stdout"))
                .stderr(file("stderr")),
        );
        Self { process, folder }
    }

    /// Runs a variant of the client in `examples/bugs`, which has its own TTL.
    pub(super) fn variant(options: &str, variant: &str, ttl_millis: u64) -> Self {
        Self::start(options, &["env", &format!("CHAOS_TTL_MS={ttl_millis}"), "python3", CLIENT, variant], &[])
    }

    /// Runs a script after [`PRELUDE`], with one node.
    pub(super) fn script(options: &str, script: &str) -> Self {
        Self::start(&format!("--nodes 1 {options}"), &["bash", "-c", &format!("{PRELUDE}{script}")], &[])
    }

    /// Runs `setup`, [`PRELUDE`] and a script in the run's directory, as a child of the test.
    pub(super) fn start_beside(&self, setup: &str, script: &str) -> Process {
        let script = format!("{setup}{PRELUDE}{script}");
        Process::spawn(Command::new("bash").args(["-c", &script]).current_dir(&self.folder))
    }

    /// The content of a file in the run's directory, or nothing if it does not exist yet.
    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap_or_default()
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    pub(super) fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    pub(super) fn wait_for_faults(&mut self, kind: &str, count: usize) {
        self.wait_for_matches(&format!("  {kind}: "), count);
    }

    pub(super) fn wait_for_text(&mut self, text: &str) {
        self.wait_for_matches(text, 1);
    }

    pub(super) fn wait_for_matches(&mut self, text: &str, count: usize) {
        let read = || (self.is_running(), self.read("stderr").matches(text).count() >= count);
        let (_, is_found) = poll(EXIT_TIMEOUT, read, |&(is_running, is_found)| is_found || !is_running);
        assert!(is_found, "expected {text:?} {count} times: {}", self.read("stderr"));
    }

    #[track_caller]
    pub(super) fn expect(&mut self, code: i32, outcome: &str) -> Value {
        let status = self.process.wait();
        println!("{}{}", self.read("stderr"), self.read("stdout"));
        let result: Value = serde_json::from_str(&self.read("stdout")).unwrap();
        assert_eq!((status.code(), result["outcome"].as_str()), (Some(code), Some(outcome)));
        result
    }

    /// Expects exit code 2, with this text in the reason.
    #[track_caller]
    pub(super) fn expect_reason(&mut self, outcome: &str, text: &str) {
        let result = self.expect(2, outcome);
        assert!(result["reason"].as_str().unwrap().contains(text), "expected {text:?}");
    }
}

pub(super) fn status<'a>(result: &'a Value, rule: &str) -> &'a Value {
    &result["rules"].as_array().unwrap().iter().find(|one| one["rule"] == rule).unwrap()["status"]
}
