//! `redlock elect`: runs a command while this process is the leader.
//!
//! Without `--restart` it exits with its command, and leaves backoff and restart limits to the
//! service manager.

mod check;
mod explain;
mod priority;
mod reporter;

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use redlock::{CampaignError, Election, Health, Leadership, LockName, Locks, ReleaseError, Term};
use tokio::time::{sleep, timeout};

use crate::duration;
use crate::executable;
use crate::exit::{self, CliError};
use crate::health::{self, State};
use crate::names;
use crate::permanent_key;
use crate::shutdown;
use crate::source::{LockSource, has_longer_max_ttl};
use crate::supervise::{
    self, DelayedRelease, EndReason, Ending, FrontLink, Job, Margins, Outcome, SignalArgs, Workload,
};
use crate::telemetry::{TelemetryArgs, warnings};
use check::CheckArgs;
pub(crate) use check::{CheckProcessArgs, run_check_process};
use reporter::Reporter;

/// The shortest time between a term or a failed campaign and the next campaign, so that a command
/// that keeps failing is not restarted in a tight loop.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The pause between two checks of the client's health.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// In how many such checks in a row the nodes may refuse the settings of a candidate.
const MAX_REFUSALS: u32 = 4;

/// Run a command while this process is the leader
///
/// Among the processes that use the same election name, one leads at a time and runs the command
/// while the others wait. The command gets the election's name in REDLOCK_NAME, and the leader's
/// epoch in REDLOCK_FENCING_TOKEN.
///
/// If the leadership cannot be renewed, the command is stopped before the next leader starts, as
/// with `redlock run`. This process then campaigns again.
///
/// If the command exits by itself, this process exits with its code, and another leader takes over
/// immediately, unless --takeover-delay applies. A supervisor such as systemd can restart it. With
/// --restart, this process resigns, gives the others a second to take over, and campaigns again.
///
/// Signals are forwarded to the command. TERM, INT and QUIT ask it to stop, even behind `sh -c`.
/// When it has exited, this process resigns and exits. There is no time limit unless you pass
/// --stop-timeout. HUP, USR1 and USR2 are reload signals, which a standby ignores.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. While too few of them can be \
reached, redlock says why and waits.

Examples:
  redlock elect --config etc/etc.toml --value http://web-3:8080 scheduler -- /usr/bin/scheduler
  redlock elect --health-file /run/scheduler.health scheduler -- /usr/bin/scheduler
  redlock elect --check 'curl -fsS localhost:8080/health' --stop-timeout 20s scheduler -- /usr/bin/scheduler
  redlock elect --probe /run/scheduler.health       (a liveness probe)

Exit codes: the command's own, 128 + N if signal N ended it or the wait, 0 (with --probe) healthy, 1 (with --probe) not \
healthy, 64 usage, 75 the check or redlock itself has failed, or the leadership was lost as the command ended or while a \
process could not be killed, 78 the configuration is wrong or missing, 126 the command cannot be executed, 127 the \
command does not exist")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Campaign again after the command has exited by itself
    #[arg(long)]
    restart: bool,
    /// The time between SIGTERM and SIGKILL when the leadership cannot be renewed
    /// [default: a quarter of the TTL]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    grace: Option<Duration>,
    #[command(flatten)]
    signals: SignalArgs,
    /// How much longer than the TTL others must wait if this leader dies or is cut off
    /// [default: from the configuration, or 0]
    ///
    /// Requests that the command has already sent can finish in this time. It also applies if
    /// --check fails, if redlock or the command gets SIGKILL, as from the OOM killer, and if the
    /// command ends while renewals are failing. Otherwise a leader whose command exits, or that is
    /// asked to stop, is replaced immediately. The delay may exceed maxExpiration.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    takeover_delay: Option<Duration>,
    #[command(flatten)]
    priority: priority::PriorityArgs,
    /// Text to show with the leader's name, such as the leader's address
    #[arg(long, value_name = "TEXT")]
    value: Option<String>,
    /// Write this process's health to this file about once a second, for --probe and
    /// `redlock leading`; prefer a tmpfs such as /run
    #[arg(long, value_name = "FILE")]
    health_file: Option<PathBuf>,
    /// Only check the process that writes this health file, as a liveness probe: 0 means healthy, 1
    /// that it should be restarted
    #[arg(long, value_name = "FILE", exclusive = true)]
    probe: Option<PathBuf>,
    #[command(flatten)]
    check: CheckArgs,
    #[command(flatten)]
    telemetry: TelemetryArgs,
    /// Report progress, including who leads
    #[arg(short, long)]
    verbose: bool,
    /// The name of the election
    ///
    /// Names are compared as text. Unless a name is the path of an existing file that is no
    /// program or script, it must not begin with ./ or ../, or have a line break, surrounding white
    /// space or quotes, full-width letters, or a variable that was not expanded.
    #[arg(value_name = "NAME", required_unless_present = "probe")]
    name: Option<OsString>,
    /// The command and its arguments
    #[arg(value_name = "CMD", trailing_var_arg = true, required_unless_present = "probe")]
    words: Vec<OsString>,
}

/// Starts the keeper, which does the work.
pub(crate) fn run(args: &Args) -> ExitCode {
    if let Some(file) = &args.probe {
        return health::probe(file);
    }

    args.telemetry.start_log(args.verbose);
    if let Err(error) = args.validate() {
        return error.report();
    }

    supervise::front(&args.signals, Workload::Service, || {
        // A keeper that was killed has left a healthy report behind.
        if let Some(file) = &args.health_file {
            health::withdraw(file);
        }
    })
}

/// Campaigns, and runs the command while it leads.
pub(crate) fn run_keeper(args: &Args) -> ExitCode {
    exit::block_on_supervising(async {
        let mut front = FrontLink::connect(&args.signals, Workload::Service)?;
        let name = args.election_name()?;
        args.telemetry.observe(&name, args.verbose, Box::pin(args.elect(&name, &mut front))).await
    })
}

impl Args {
    fn election_name(&self) -> Result<LockName, CliError> {
        let name = self.name.as_ref().map_or(&[][..], |name| name.as_bytes());
        LockName::new(name).map_err(|error| CliError::Usage(error.to_string()))
    }

    /// Refuses wrong options at the start. Some would otherwise fail only when this candidate
    /// leads.
    fn validate(&self) -> Result<(), CliError> {
        names::validate(&self.election_name()?)?;
        self.check.validate()?;

        let max_bytes = Term::MAX_VALUE_BYTES;
        if self.value.as_ref().is_some_and(|value| value.len() > max_bytes) {
            return Err(CliError::Usage(format!(
                "--value: the text has more than {max_bytes} bytes; shorten it"
            )));
        }
        Ok(())
    }

    /// Campaigns until this process is to exit. Begins again with a new client if the nodes store
    /// a longer maxExpiration.
    async fn elect(&self, name: &LockName, front: &mut FrontLink) -> Result<ExitCode, CliError> {
        self.warn_of_missing_program(front);

        // A candidate waits for a quorum. If it exited, a service manager would only start it
        // again.
        let mut builder = self.source.builder()?.start_without_quorum().holder_pid(front.pid);
        if let Some(delay) = self.takeover_delay {
            builder = self.source.allow_extra_time(builder, delay).takeover_delay(delay);
        }
        let builder = self.priority.allow(builder);

        // The health file of an earlier process must be read before a reporter replaces it.
        let mut used_priority = self.health_file.as_ref().and_then(|file| self.priority.used_before(file));

        loop {
            let locks = front.unless_interrupted(|| builder.clone().build()).await??;
            warnings::show();
            match self.elect_with(&locks, name, used_priority, front).await? {
                ControlFlow::Break(code) => return Ok(code),
                ControlFlow::Continue(used) => used_priority = used,
            }
        }
    }

    /// Starts the health file, campaigns, and shuts the client down. Breaks with the exit code. If
    /// the client's maxExpiration is outdated, continues with the priority of a failed term.
    async fn elect_with(
        &self,
        locks: &Locks,
        name: &LockName,
        used_priority: Option<u64>,
        front: &mut FrontLink,
    ) -> Result<ControlFlow<ExitCode, Option<u64>>, CliError> {
        let margins = self.source.margins(locks, self.grace)?;

        let election = locks.election(name.as_bytes()).description(supervise::program_name(&self.words));

        let election = self.priority.apply(election, used_priority.is_some(), front);
        let reporter = match &self.health_file {
            None => Reporter::silent(used_priority),
            Some(file) => {
                Reporter::start(file.clone(), election.clone(), margins.check_interval(), used_priority)?
            }
        };

        let is_standby = || election.health() == Health::Standby;
        let result = tokio::select! {
            biased;
            result = self.campaign(locks, &election, &reporter, margins, front) => result,
            never = explain::report_outages(locks, &election) => never,
            never = explain::report_leaders(&election), if self.verbose => never,
            never = Box::pin(permanent_key::report(locks, name, is_standby)) => never,
        };

        // A candidate that goes on with a new client has not ended.
        if !matches!(result, Ok(None)) {
            reporter.set_unless_stalled(State::Ended);
        }
        reporter.flush().await;
        shutdown::after_release(locks, front).await;
        Ok(result?.map_or(ControlFlow::Continue(reporter.used_priority()), ControlFlow::Break))
    }

    /// A standby would notice it only at the failover. It is no error, because the program may be
    /// installed until then.
    fn warn_of_missing_program(&self, front: &mut FrontLink) {
        let Some(program) = self.words.first().and_then(|program| program.to_str()) else { return };
        if let Err(why) = executable::require(program, "install it, or correct the command") {
            front.warn(format!("this candidate will fail when it leads: {why}"));
        }
    }

    /// Waits and leads in turns, until this process is to exit. Returns `None` if a standby finds
    /// that its maxExpiration is outdated.
    async fn campaign(
        &self,
        locks: &Locks,
        election: &Election,
        reporter: &Reporter,
        margins: Margins,
        front: &mut FrontLink,
    ) -> Result<Option<ExitCode>, CliError> {
        loop {
            reporter.set(State::Standby);
            front.report_standby();
            if self.verbose {
                front.info(format!("candidate {} waits to lead", election.candidate()));
            }

            // After a failed term, healthy candidates go first.
            let demoted = reporter.used_priority().is_some().then(|| election.clone().priority(0));
            let election = demoted.as_ref().unwrap_or(election);

            // A shorter value is not adopted. It may come from a client that has found the nodes
            // empty, while holders still rely on the value that this candidate knows.
            let is_outdated = || has_longer_max_ttl(locks);
            let attempt = || self.source.unless_outdated(is_outdated, campaign_unless_refused(election));
            let Some(campaigned) = front.unless_interrupted(attempt).await? else { return Ok(None) };

            match campaigned? {
                Ok(leadership) => {
                    let next = self.lead(locks, election, leadership, reporter, margins, front).await?;
                    if let ControlFlow::Break(code) = next {
                        return Ok(Some(code));
                    }
                }
                Err(error) if error.needs_people() => return Err(to_cli_error(error)),
                Err(_) => {}
            }

            front.unless_interrupted(|| sleep(RESTART_DELAY)).await?;
        }
    }

    /// Runs the command as the leader. Breaks with the exit code if this process is not to campaign
    /// again.
    async fn lead(
        &self,
        locks: &Locks,
        election: &Election,
        mut leadership: Leadership,
        reporter: &Reporter,
        margins: Margins,
        front: &mut FrontLink,
    ) -> Result<ControlFlow<ExitCode>, CliError> {
        if let Some(value) = &self.value {
            match leadership.proclaim(value).await {
                Ok(()) | Err(redlock::ProclaimError::Extend(_)) => {}
                Err(error) => return Err(CliError::Usage(format!("--value: {error}"))),
            }
        }

        // After slow replies, too little validity may be left for the command. A renewal restores
        // it.
        if !margins.allow_start(leadership.remaining()) && leadership.extend().await.is_err() {
            front.warn("the leadership could not be renewed; the command was not started");
            return Ok(ControlFlow::Continue(()));
        }
        if self.verbose {
            front.info(format!("leads {}, epoch {}", leadership.name(), leadership.epoch()));
        }

        let mut job = Job::new(leadership.name(), self.words.clone());
        job.renew_limit = locks.renew_limit();

        // The term counts as failed until it has ended well. A process that is killed could not
        // record that afterwards.
        reporter.set_used_priority(self.priority.get());
        let watch = self.watch_health(election, &leadership, reporter);
        let outcome = supervise::run(&job, &leadership, margins, front, watch).await?;
        self.settle_priority(&outcome, reporter, front);

        // The file must not name this leader once the next one can begin.
        reporter.flush().await;
        match outcome.ending {
            Ending::Release => {}
            Ending::CutShort | Ending::Stopped => leadership.mark_cut_short(),
            Ending::Expire => {
                // A new command would run beside the processes of the old one.
                leadership.let_expire();
                self.report_expiry(front);
                return Ok(ControlFlow::Break(exit::TRY_LATER.into()));
            }
        }

        let outage = leadership.renewal_error();
        let resigned = unless_client_fails(election, leadership.resign()).await?;
        let delayed = DelayedRelease::of(&leadership, None);
        match (&resigned, &delayed) {
            (_, Some(delayed)) => delayed.report(outage.as_ref(), self.verbose, front),
            (Err(ReleaseError::Unconfirmed { .. }), _) => front.warn_if_unconfirmed(&resigned),
            _ if leadership.kept_until().is_some() => self.report_expiry(front),
            (Err(error), _) if self.verbose => front.info(error.to_string()),
            (Ok(()), _) if self.verbose => front.info("resigned"),
            _ => {}
        }

        let next = self.next_action(&outcome, &resigned, reporter.is_stalled());
        if next.is_break()
            && let Some(delayed) = delayed
        {
            delayed.wait(front).await;
        }

        let could_win_again = !locks.has_wait_queue() && leadership.kept_until().is_some();
        if next.is_break() && outcome.is_broken() && could_win_again {
            // A liveness probe would end the wait of a process that reports a failed check.
            let failure = reporter.replace(State::Standby);
            supervise::delay_exit(&leadership, front).await;
            reporter.set(failure);
        }
        Ok(next)
    }

    fn report_expiry(&self, front: &mut FrontLink) {
        if self.verbose {
            front.info("the leadership is left to expire");
        }
    }

    /// Reports a leader in the health file while it runs. Completes with the reason if the check or
    /// the client fails.
    async fn watch_health(&self, election: &Election, term: &Term, reporter: &Reporter) -> String {
        let _leading = reporter.leading();
        let why = tokio::select! {
            why = self.check.failure(term, || reporter.set(State::Leading)) => why,
            why = client_failure(election) => why,
        };

        reporter.set(State::Stalled(why.clone()));
        why
    }

    /// Decides whether the next campaign gets the priority, in this process or in the next one.
    fn settle_priority(&self, outcome: &Outcome, reporter: &Reporter, front: &mut FrontLink) {
        if outcome.reason != EndReason::Normal {
            return;
        }

        let has_ended_well = outcome.was_stop_requested || outcome.exit_code == 0;
        if has_ended_well && !reporter.is_stalled() {
            reporter.set_used_priority(None);
            return;
        }

        // Only this process or the health file can remember the failure.
        let is_forgotten = self.priority.get().is_some() && self.health_file.is_none() && !self.restart;
        if is_forgotten && !outcome.was_stop_requested {
            front.warn(
                "after a restart, --priority will put this failed candidate ahead of healthy ones again; \
                 use --health-file or --restart",
            );
        }
    }

    /// Whether to campaign again after the command has ended.
    fn next_action(
        &self,
        outcome: &Outcome,
        resigned: &Result<(), ReleaseError>,
        is_stalled: bool,
    ) -> ControlFlow<ExitCode> {
        if outcome.reason == EndReason::FrontDied || outcome.was_stop_requested {
            return ControlFlow::Break(outcome.exit_code.into());
        }
        if matches!(outcome.reason, EndReason::LockLost(_)) || self.restart {
            return ControlFlow::Continue(());
        }

        // The command's own code would hide a failed check, or a leadership that was lost as the
        // command ended.
        if is_stalled || matches!(resigned, Err(ReleaseError::NotHeld { .. })) {
            return ControlFlow::Break(exit::TRY_LATER.into());
        }

        ControlFlow::Break(outcome.exit_code.into())
    }
}

/// Campaigns, and gives up if the nodes keep refusing the settings of this candidate. A short
/// conflict is normal while an operator changes the nodes.
async fn campaign_unless_refused(election: &Election) -> Result<Result<Leadership, CampaignError>, CliError> {
    let mut campaign = std::pin::pin!(unless_client_fails(election, election.campaign()));
    let mut refusals = 0;
    loop {
        if let Ok(result) = timeout(POLL_INTERVAL, &mut campaign).await {
            return result;
        }

        match election.why_cannot_win() {
            None => refusals = 0,
            Some(_) if refusals < MAX_REFUSALS => refusals += 1,
            Some(why) => return Err(CliError::Misconfigured(format!("this candidate cannot win: {why}"))),
        }
    }
}

/// Completes with the reason once a background task of the client has ended. Only a new process
/// helps then.
async fn client_failure(election: &Election) -> String {
    while election.health() != Health::Panicked {
        sleep(POLL_INTERVAL).await;
    }
    election.why_cannot_win().unwrap_or_default()
}

/// Runs a request that a failed client may never complete.
async fn unless_client_fails<T>(
    election: &Election,
    request: impl Future<Output = T>,
) -> Result<T, CliError> {
    tokio::select! {
        biased;
        why = client_failure(election) => Err(CliError::Internal(why)),
        result = request => Ok(result),
    }
}

fn to_cli_error(error: CampaignError) -> CliError {
    match error {
        CampaignError::Acquire(error) => error.into(),
        error => CliError::Misconfigured(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn candidate_exits_without_background_tasks() {
        let [background, own] = [(); 2].map(|()| Builder::new_current_thread().enable_all().build().unwrap());
        let build =
            async { redlock::Locks::builder().memory().env(redlock::testing::tokio_env()).build().await };
        let election = background.block_on(build).unwrap().election("a");
        drop(background);
        let result = own.block_on(campaign_unless_refused(&election));
        assert!(matches!(result, Err(CliError::Internal(why)) if why.contains("background task")));
    }
}
