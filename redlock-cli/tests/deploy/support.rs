//! Common fixtures: files of the repository, commands, and the service `reports`.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use redlock::testing::servers::free_port;
pub(crate) use redlock_testkit::child::{Finished, Process, finish};
use redlock_testkit::child::{path_with, with_redis_names};
use redlock_testkit::repository::names_in;
pub(crate) use redlock_testkit::repository::{read, root};
pub(crate) use redlock_testkit::support::eventually;

pub(crate) const REDLOCK: &str = env!("CARGO_BIN_EXE_redlock");
/// The line that `reports.c` prints when it starts, up to its token.
pub(crate) const WORKS: &str = "works with token ";
/// A wait limit that suits a busy machine. It is shorter than a quarantine and the TTL of the
/// shipped files.
pub(crate) const PATIENCE: &str = "20s";

pub(crate) fn deploy(file: &str) -> PathBuf {
    root().join("examples/deploy").join(file)
}

/// The relative paths of all files below a folder.
pub(crate) fn files_in(folder: &Path) -> BTreeSet<String> {
    names_in(folder).collect()
}

/// The indented lines of a file's comments.
pub(crate) fn instructions(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.strip_prefix("#   ")).collect()
}

pub(crate) fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Parses `20s` or `20`.
pub(crate) fn seconds(text: &str) -> Duration {
    Duration::from_secs(text.trim_end_matches('s').parse().unwrap())
}

/// The value of `--stop-timeout` in a command line.
pub(crate) fn stop_timeout(words: &[String]) -> Duration {
    seconds(&words[words.iter().position(|word| word == "--stop-timeout").unwrap() + 1])
}

/// A program without input.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    command
}

/// A shell that stops at the first error, and finds `redlock` and the programs in `folder`.
pub(crate) fn shell(script: &str, folder: &Path) -> Command {
    let path = format!("{}:{}", folder.display(), with_redis_names(path_with(REDLOCK)).display());
    let mut shell = command("sh");
    shell.args(["-ec", script]).env("PATH", path).current_dir(folder);
    shell
}

/// Compiles the service into a folder.
pub(crate) fn compile_service(folder: &Path) -> PathBuf {
    let (source, program) = (root().join("redlock-cli/tests/deploy/reports.c"), folder.join("reports"));
    finish(command("cc").arg(source).arg("-o").arg(&program)).exits(0);
    program
}

/// The fencing tokens with which the service has started.
pub(crate) fn tokens(log: &str) -> Vec<u64> {
    log.lines().filter_map(|line| line.strip_prefix(WORKS)).map(|token| token.parse().unwrap()).collect()
}

/// Free ports in place of the manual's 7001, 7002 and so on.
pub(crate) struct Ports<const N: usize>(pub(crate) [u16; N]);

impl<const N: usize> Ports<N> {
    pub(crate) fn new() -> Self {
        Self([(); N].map(|()| free_port("127.0.0.1").unwrap()))
    }

    /// Replaces the ports in a text. Markers come first, because a free port may contain the digits
    /// of another one.
    pub(crate) fn insert(&self, text: &str) -> String {
        let text =
            (1..=N).fold(text.to_owned(), |text, n| text.replace(&format!("700{n}"), &format!("<{n}>")));
        (1..=N).fold(text, |text, n| text.replace(&format!("<{n}>"), &self.0[n - 1].to_string()))
    }
}

/// Runs a script in a folder when it is dropped, or when the test's process dies.
pub(crate) struct CleanUp(Process);

impl CleanUp {
    pub(crate) fn new(script: &str, folder: &Path) -> Self {
        // The shell waits for the end of its input. In its own group, it survives a signal to the
        // test's.
        let mut shell = shell(&format!("read -r _ || true\n{script}"), folder);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        Self(Process::spawn(shell))
    }
}

impl Drop for CleanUp {
    fn drop(&mut self) {
        self.0.close_stdin();
        self.0.wait();
    }
}
