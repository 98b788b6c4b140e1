//! Removes a fleet's containers if this program is killed.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use super::container::FLEET_LABEL;

/// The script waits for the end of a pipe from this program. The pipe closes even after SIGKILL.
const SCRIPT: &str = r#"read -r end; ids=$(docker ps -aq --filter "label=$1") && docker rm -f -v $ids"#;

/// Dropping the watchdog cancels it.
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Returns `None` if there is no shell. The watchdog needs the `docker` command.
    pub(super) fn start(fleet: &str) -> Option<Self> {
        // A Ctrl-C on the terminal ends this program, and not its watchdog.
        let started = Command::new("sh")
            .args(["-c", SCRIPT, "sh", &format!("{FLEET_LABEL}={fleet}")])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        started.ok().map(Self)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
