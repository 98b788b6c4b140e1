//! The subcommands, each in a new process. Those that wait for a TTL or longer are left out, such
//! as a change of the node set.

use std::process::{Command, Stdio};

use super::Bench;
use crate::Result;

/// The words of each row, and those that only the command gets. `NAME` stands for a new name,
/// and `held-0` is a held lock.
const ROWS: [(&str, &str); 15] = [
    ("run NAME true", ""),
    ("run --once-per 1h NAME true", ""),
    ("elect NAME true", ""),
    ("observe --once NAME", ""),
    ("status", ""),
    ("status NAME", ""),
    ("status held-0", ""),
    ("list", ""),
    ("doctor", "--fail-on error"),
    ("wait", ""),
    ("reset NAME", ""),
    ("revoke NAME", ""),
    ("revoke --force NAME", ""),
    ("revoke --force --token 1 held-0", ""),
    ("nodes status", ""),
];

pub(super) async fn count(bench: &Bench<'_>) -> Result<()> {
    for (shown, hidden) in ROWS {
        count_row(bench, shown, hidden).await?;
    }
    Ok(())
}

pub(super) async fn count_row(bench: &Bench<'_>, shown: &str, hidden: &str) -> Result<()> {
    if bench.command.is_none() {
        return Ok(());
    }

    let run = async |name: &str| {
        let line = format!("{shown} {hidden}").replace("NAME", name);
        count_one(bench, &Vec::from_iter(line.split_whitespace())).await
    };
    bench.row(&format!("`redlock {shown}`"), run).await
}

pub(super) async fn count_one(bench: &Bench<'_>, arguments: &[&str]) -> Result<u32> {
    let mut command = Command::new(bench.command.as_ref().ok_or("the command was not built")?);
    command.args(arguments).env_remove("REDLOCK_NODES").env("REDLOCK_CONFIG", bench.config.path());

    bench.reset_when_quiet().await;
    let output = command.stdin(Stdio::null()).output()?;
    let count = bench.round_trips.count();

    // `observe` exits with 1 if nobody leads, and `revoke` if the holder has another token.
    let expected = i32::from(arguments[0] == "observe" || arguments.contains(&"--token"));
    if output.status.code() != Some(expected) {
        return Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(count)
}
