//! The check command, which tells whether the leader's command still works.

mod command;
mod process;
mod tally;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use redlock::Term;
use tokio::time::{Instant, sleep, timeout};

use crate::duration;
use crate::exit::CliError;
use crate::parse::Lenient;
use command::CommandLine;
pub(crate) use process::{Args as CheckProcessArgs, run as run_check_process};
use tally::Tally;

/// The longest pause between checks until one has passed. Traffic may be waiting for that.
const START_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(super) struct CheckArgs {
    /// Run this health check while leading; if it keeps failing, stop the command and step down
    ///
    /// The text is run by /bin/sh, and exit code 0 means that the command is healthy. A JSON array,
    /// such as '["/app", "ping"]', is run without a shell. The program must exist when redlock
    /// starts. After too many failures the command gets SIGTERM, and SIGKILL after --stop-timeout,
    /// or else after --grace. This process then exits with 75, or with --restart campaigns again. A
    /// request to stop ends the checks, so pass --stop-timeout too.
    #[arg(long, value_name = "COMMAND", value_parser = CommandLine::parse)]
    check: Option<CommandLine>,
    /// The delay before each check
    ///
    /// Until a check has passed, extra checks run every second. Their failures do not count.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_positive, requires = "check")]
    check_interval: Duration,
    /// Kill a check after this time, and count it as failed
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_positive, requires = "check")]
    check_timeout: Duration,
    /// How many checks in a row must fail
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = Lenient(clap::value_parser!(u32).range(1..)), requires = "check")]
    check_failures: u32,
    /// The command's startup time; during it, failures do not count until a check has succeeded
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse, requires = "check")]
    check_start_period: Duration,
}

impl CheckArgs {
    /// Refuses a check that cannot start. It would stop each leader in turn.
    pub(super) fn validate(&self) -> Result<(), CliError> {
        let Some(check) = &self.check else { return Ok(()) };
        check.validate().map_err(|why| CliError::Misconfigured(format!("--check: {why}")))
    }

    /// Completes with the reason when too many checks have failed, and never without a check.
    /// Dropping the future ends a running check. Calls `on_ready` when the first check has passed,
    /// or at once if there is none.
    pub(super) async fn failure(&self, term: &Term, on_ready: impl FnOnce()) -> String {
        let Some(words) = self.check.as_ref().map(CommandLine::words) else {
            on_ready();
            return std::future::pending().await;
        };

        let started = Instant::now();
        let mut tally = Tally::Starting;
        let mut counted_at = started;
        let mut on_ready = Some(on_ready);

        loop {
            // Until a check has passed, extra checks fill the pause. They only detect readiness,
            // and do not count.
            let pause = self.check_interval.saturating_sub(counted_at.elapsed());
            let is_extra = on_ready.is_some() && pause > START_INTERVAL;
            sleep(if is_extra { START_INTERVAL } else { pause }).await;

            let is_early = started.elapsed() < self.check_start_period;
            let result = self.check_once(&words, term).await;
            if result.is_ok()
                && let Some(on_ready) = on_ready.take()
            {
                on_ready();
            }
            if is_extra {
                continue;
            }

            tally = tally.after(result.is_ok(), is_early);
            counted_at = Instant::now();
            let Err(why) = result else { continue };

            let count = tally.failures();
            if count >= self.check_failures {
                count_stall(term);
                let times = if count == 1 { String::new() } else { format!(" {count} times in a row") };
                return format!("the check has failed{times}: {why}");
            }
            tracing::debug!(target: "redlock::command", why, count, "check failed");
        }
    }

    /// Runs one check within its timeout, and returns why it has failed.
    async fn check_once(&self, words: &[&str], term: &Term) -> Result<(), String> {
        let name = OsStr::from_bytes(term.name().as_bytes());
        match timeout(self.check_timeout, process::check(words, name, term.epoch())).await {
            Ok(result) => result,
            Err(_) => Err(format!("no result within {:?}", self.check_timeout)),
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

fn parse_positive(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text)?;
    if time.is_zero() {
        return Err("it must be greater than 0".to_owned());
    }
    Ok(time)
}
