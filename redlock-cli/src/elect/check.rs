//! The check command, which tells whether the leader's command still works.

mod process;
mod tally;

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use redlock::Term;
use tokio::time::{Instant, sleep, timeout};

use crate::duration;
pub(crate) use process::{Args as CheckProcessArgs, run as run_check_process};
use tally::Tally;

#[derive(Debug, clap::Args)]
pub(super) struct CheckArgs {
    /// Check the command while it leads; stop it and resign if this keeps failing
    ///
    /// The text is run by /bin/sh, and exit code 0 means that the command works. A JSON array, such as '["/app", "ping"]', is run
    /// without a shell. After too many failures the command gets SIGTERM, and SIGKILL after --stop-timeout, or else after --grace.
    /// Then this process ends with 75, or with --restart stands for election again. A request to stop ends the checks, so give
    /// --stop-timeout too.
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    check: Option<CommandLine>,
    /// The pause before each check
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_positive, requires = "check")]
    check_interval: Duration,
    /// Kill a check after this time, and count it as failed
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_positive, requires = "check")]
    check_timeout: Duration,
    /// How many checks in a row must fail
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..), requires = "check")]
    check_failures: u32,
    /// The time that the command needs to start; failures do not count in it until a check has succeeded
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse, requires = "check")]
    check_start_period: Duration,
}

/// A program and its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CommandLine(Vec<OsString>);

impl CheckArgs {
    /// Completes with the reason when too many checks have failed, and never without a check. Dropping the future ends a running check.
    pub(super) async fn failure(&self, term: &Term) -> String {
        let Some(CommandLine(words)) = &self.check else { return std::future::pending().await };
        let (name, started) = (OsStr::from_bytes(term.name().as_bytes()), Instant::now());
        let mut tally = Tally::Starting;
        loop {
            sleep(self.check_interval).await;
            let is_early = started.elapsed() < self.check_start_period;
            let result = timeout(self.check_timeout, process::check(words, name, term.epoch())).await;
            let result = result.unwrap_or_else(|_| Err(format!("no result within {:?}", self.check_timeout)));
            tally = tally.after(result.is_ok(), is_early);
            match (result, tally.failures()) {
                (Err(why), count) if count >= self.check_failures => {
                    count_stall(term);
                    let times = if count == 1 { String::new() } else { format!(" {count} times in a row") };
                    return format!("the check has failed{times}: {why}");
                }
                (Err(why), count) => tracing::debug!(target: "redlock::command", why, count, "check failed"),
                (Ok(()), _) => {}
            }
        }
    }
}

/// Adds to the library's counter of stalled leaders.
#[cfg(feature = "metrics")]
fn count_stall(term: &Term) {
    metrics::counter!("redlock_election_stalls_total", "election" => term.name().to_string()).increment(1);
}

#[cfg(not(feature = "metrics"))]
fn count_stall(_: &Term) {}

/// Reads the two forms of Docker's HEALTHCHECK. Text that is no JSON, such as `[ -e file ]`, is for the shell.
fn parse_command(text: &str) -> Result<CommandLine, String> {
    let words = serde_json::from_str::<Vec<String>>(text);
    let words = words.unwrap_or_else(|_| ["/bin/sh", "-c", text].map(str::to_owned).into());
    if text.trim().is_empty() || words.first().is_none_or(String::is_empty) {
        return Err(
            "the check is empty; give a command, such as 'curl -fsS localhost:8080/health'".to_owned()
        );
    }
    Ok(CommandLine(words.into_iter().map(OsString::from).collect()))
}

fn parse_positive(text: &str) -> Result<Duration, String> {
    Some(duration::parse(text)?)
        .filter(|time| !time.is_zero())
        .ok_or_else(|| "it must be more than 0".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_json_array_runs_without_a_shell() {
        assert_eq!(parse_command(r#"["/app", "a b"]"#).unwrap().0, ["/app", "a b"]);
        assert_eq!(parse_command("[ -e file ]").unwrap().0, ["/bin/sh", "-c", "[ -e file ]"]);
        for empty in ["", " ", "[]", r#"[""]"#] {
            assert!(parse_command(empty).is_err(), "{empty}");
        }
    }
}
