//! Runs a program with shifted clocks.

use std::process::{Command, Stdio};

/// `program` in a time namespace of its own, whose clocks are so many seconds ahead of the
/// machine's.
///
/// It ends when the command is killed. Without root the kernel must allow user namespaces.
pub fn in_time_namespace(boottime: i64, monotonic: i64, program: &str) -> Command {
    let offsets = [format!("--boottime={boottime}"), format!("--monotonic={monotonic}")];
    let unshare = |rights: &[&str], program: &str| {
        let mut command = Command::new("unshare");
        command.args(rights).arg("--time").args(&offsets).args(["--fork", "--kill-child", "--", program]);
        command
    };
    let mut refusals = Vec::new();
    for rights in [&[][..], &["--user", "--map-root-user"]] {
        let mut attempt = unshare(rights, "true");
        match attempt.stdin(Stdio::null()).output() {
            Ok(output) if output.status.success() => return unshare(rights, program),
            Ok(output) => refusals.push(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
            Err(error) => refusals.push(error.to_string()),
        }
    }
    panic!(
        "this test needs time namespaces: Linux 5.6 or later, `unshare` of util-linux 2.36 or later, and root or \
         unprivileged user namespaces (a container may forbid both: allow CAP_SYS_ADMIN, or the system call \
         unshare(2), or run the tests outside of it). As this user, and in a user namespace: {refusals:?}"
    );
}
