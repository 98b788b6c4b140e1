//! `redlock run`: runs a command while holding a lock.

mod counters;
mod explain;
mod retry;
mod scheduled;
mod unstarted;

use std::env;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::process::ExitCode;
use std::time::Duration;

use redlock::{
    AcquireError, BuildError, Held, Instant, LockGuard, LockName, LockState, Locks, LocksBuilder, LostReason,
    Permit, ReleaseError,
};

use crate::duration;
use crate::exit::{self, CliError};
use crate::log;
use crate::names;
use crate::parse::Lenient;
use crate::shutdown;
use crate::source::{LockSource, SHUTDOWN_TIMEOUT, count_other_max_ttl, has_longer_max_ttl};
use crate::start;
use crate::supervise::{
    self, DelayedRelease, EndReason, Ending, FrontLink, Job, Margins, Outcome, SignalArgs, Workload,
};
use crate::telemetry::{TelemetryArgs, warnings};

/// Run a command while holding a lock
///
/// Waits for the lock, runs the command, and releases the lock. The command gets the lock's name in
/// REDLOCK_NAME, and its fencing token in REDLOCK_FENCING_TOKEN. Send the token with every read and
/// write of the protected data. The data store must record it each time, and reject lower tokens.
///
/// If the lock cannot be renewed, the command gets SIGTERM, and SIGKILL after --grace. Both happen
/// before another client can get the lock. Processes that the command has started are stopped too.
/// With --takeover-delay, the lock is then left to expire.
///
/// If the command exits and leaves processes running, they have --grace to exit too. After that
/// they are stopped, and the lock is released. An exit code of 0 then becomes 143, unless they were
/// daemons or sleep(1). If any process needs SIGKILL, it becomes 137. With --close leftover
/// processes keep running, and the lock is released immediately. If redlock itself is killed, so
/// are the command and everything it started (on macOS, except daemons).
///
/// Signals are forwarded to the command. TERM, INT and QUIT ask it to stop, even behind `sh -c`.
/// There is no time limit unless you pass --stop-timeout. These signals cancel a wait for the lock,
/// as do HUP, USR1, USR2 and ALRM.
///
/// The command runs in its own process group and borrows the terminal. Pass --foreground if the
/// caller uses the terminal too. A command that is suspended with Ctrl-Z keeps its lock. So does
/// one that cleans up after Ctrl-C, even if the caller kills redlock in response.
///
/// redlock cannot stop another user's processes, so write `sudo redlock run NAME COMMAND`, not
/// `redlock run NAME sudo COMMAND`. Nor can it stop work that the command has started elsewhere, as
/// with curl, ssh or `docker exec`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes, --config and --local, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. Other users of this machine \
can read the command line, so put passwords in a file or in the environment.

Options shared with flock(1) have the same meaning here.

--local locks between the processes of one user. It stores its locks in /run/lock/redlock-UID, or in /var/tmp/redlock-UID if only \
root may write to /run/lock. For several users, pass --nodes file:///DIRECTORY with a directory that all of them may use.

Examples:
  redlock run --config etc/etc.toml nightly -- /usr/bin/backup --all
  redlock run -n --local cleanup -- find /tmp/scratch -delete
  redlock run -w 30 -E 0 report -c 'make report > report.txt'
  redlock run --at-least 30s nightly -- /usr/local/bin/send-report
  redlock run --once-per 23h --retry-failed -w 2m -E 0 nightly -- /usr/local/bin/send-report
  redlock run --max-time 1h --stop-timeout 30s backup -- /usr/bin/backup --all
  redlock run -s catalog -- ./export-catalog
  redlock run --slots 3 import -c './import --account importer-$REDLOCK_SLOT orders.csv'

Exit codes: the command's own, 128 + N if signal N ended it, 1 (or -E) the lock is held by another client or the job is not due, 64 usage, \
69 too few nodes can be reached (with -w, at the end of the wait), 75 the lock was lost while the command ran, whatever its own \
exit code was, or redlock itself has failed, 78 the configuration is wrong or missing, or the key is not a lock, 124 the command has run for --max-time, \
126 the command cannot be executed, 127 the command does not exist")]
pub(crate) struct Args {
    #[command(flatten)]
    source: LockSource,
    /// Do not wait for the lock, even with --wait
    #[arg(short, long, visible_aliases = ["nonblock", "nb"])]
    no_wait: bool,
    /// How long to wait for the lock and for nodes that are down: 30s, 1m30s; a plain number is
    /// seconds
    ///
    /// It replaces acquireTimeout and acquireMaxRetries of a file. Without any of the three,
    /// redlock waits indefinitely for the lock. Only this option also waits for nodes that are
    /// down when redlock starts.
    #[arg(short, long, value_name = "SECS", visible_alias = "timeout", value_parser = duration::parse)]
    wait: Option<Duration>,
    /// Keep others out for at least this long, however early the command ends: 10s, 30s; a plain
    /// number is seconds
    ///
    /// This makes a job run once when several machines start it within a few seconds. Unless --wait
    /// is given, redlock does not wait for a holder, because it would then run the job again. Nor
    /// does it wait for the quarantine of restarted nodes, which may have forgotten a holder. The
    /// maximum is maxExpiration (30 s by default). ZooKeeper does not support this. With -s, only
    /// writers are kept out. For hours or days, use --once-per.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    at_least: Option<Duration>,
    /// Start the command at most once per period, across all machines: 1h, 7d, up to 365d
    ///
    /// The period may equal the schedule, because a caller that is slightly early waits until the
    /// job is due: for up to a tenth of the period, 2 minutes and --wait, or 1 s with -n. If a run
    /// can start later than that, as a retry can, choose a shorter period, or the next run is
    /// skipped. A daily job in a zone with daylight saving needs 23h. Only --wait waits for a
    /// holder. Without it and -n, redlock waits for the quarantine of restarted nodes.
    ///
    /// A skipped run exits as with -n, and -v shows who ran the job and when it is due. A failed
    /// command still consumes its period, unless you pass --retry-failed or run `redlock reset`. A
    /// single memcached and a directory in memory are refused, because a restart would empty them.
    /// That includes --local if it uses /run/lock.
    #[arg(long, value_name = "DURATION", value_parser = crate::periods::parse, conflicts_with_all = ["slots", "shared"])]
    once_per: Option<Duration>,
    #[command(flatten)]
    retry: retry::RetryArgs,
    /// Let this many commands run at the same time: 1 to 64
    ///
    /// The command gets its slot in REDLOCK_SLOT: a number from 0 that no other running command
    /// has. Use it to choose a resource, such as an account. It does not divide work, because the
    /// next command reuses a released slot. All callers must use the same number. A lock with slots
    /// and one without do not exclude each other.
    #[arg(long, value_name = "NUMBER", value_parser = Lenient(clap::value_parser!(u32).range(1..=64)))]
    slots: Option<u32>,
    /// The exit code if another client holds the lock
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = 1, value_parser = Lenient(clap::value_parser!(u8)))]
    conflict_exit_code: u8,
    /// The time between SIGTERM and SIGKILL when the lock cannot be renewed
    /// [default: a quarter of the TTL]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    grace: Option<Duration>,
    /// How much longer than the TTL others must wait if this holder dies or is cut off
    /// [default: from the configuration, or 0]
    ///
    /// Requests that the command has already sent can finish in this time. It also applies if a
    /// signal or --max-time stops the command and it does not exit with 0, and if the command ends
    /// while renewals are failing. So it does after an exit with 129, 130, 131, 137 or 143, which
    /// includes leftover work that has to be stopped. Otherwise a command that exits releases the
    /// lock immediately. The delay may exceed maxExpiration, and can last for minutes or hours.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    takeover_delay: Option<Duration>,
    /// Stop the command if it is still running after this time, and exit with 124: 90s, 1h; 0 means
    /// no limit
    ///
    /// The time is measured from the start of the command. Its processes get SIGTERM, and SIGKILL
    /// after --stop-timeout, or else after --grace. The lock is released when all its processes
    /// have ended, even with --close. This option replaces the renewLimit of a file.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_time: Option<Duration>,
    #[command(flatten)]
    signals: SignalArgs,
    /// Release the lock as soon as the command has ended, and leave any processes that it started
    /// running
    #[arg(short = 'o', long)]
    close: bool,
    /// Take a shared (read) lock: run alongside other commands with -s, but never alongside one
    /// without it
    ///
    /// A new reader lets a waiting writer go first. Up to 128 readers run at a time. All nodes must
    /// be Redis or Valkey, so --local is not supported.
    #[arg(short = 's', long, overrides_with = "exclusive", conflicts_with = "slots")]
    shared: bool,
    /// Take an exclusive (write) lock, which is the default
    #[arg(short = 'x', visible_short_alias = 'e', long)]
    exclusive: bool,
    /// Ignored, since signals and the exit code are always forwarded; accepted for compatibility
    /// with flock
    #[arg(short = 'F', long, conflicts_with = "close")]
    no_fork: bool,
    #[command(flatten)]
    telemetry: TelemetryArgs,
    /// Report progress, including what redlock is waiting for
    #[arg(short, long)]
    verbose: bool,
    /// A command for the shell ($SHELL or /bin/sh), instead of CMD
    #[arg(short = 'c', long = "command", value_name = "SHELL COMMAND", conflicts_with = "words")]
    shell: Option<OsString>,
    /// The name of the lock
    ///
    /// Names are compared as text. Unless a name is the path of an existing file that is no
    /// program or script, it must not begin with ./ or ../, or have a line break, surrounding white
    /// space or quotes, full-width letters, or a variable that was not expanded.
    #[arg(value_name = "NAME")]
    name: OsString,
    /// The command and its arguments
    #[arg(value_name = "CMD", trailing_var_arg = true, required_unless_present = "shell")]
    words: Vec<OsString>,
}

/// The guard, or `None` if a single try has found the lock taken.
type Acquired = Result<Option<LockGuard>, AcquireError>;

/// A client whose wait for the lock has ended. It must be shut down, whatever the result.
struct Attempt {
    locks: Locks,
    margins: Margins,
    /// The error means that a signal or the death of the front has ended the wait.
    acquired: Result<Acquired, CliError>,
}

/// Starts the keeper, which does the work.
pub(crate) fn run(args: &Args) -> ExitCode {
    args.telemetry.start_log(args.verbose);
    match args.lock_name().and_then(|name| names::validate(&name)) {
        Ok(()) => supervise::front(&args.signals, Workload::Job, || ()),
        Err(error) => error.report(),
    }
}

/// Takes the lock and runs the command.
pub(crate) fn run_keeper(args: &Args) -> ExitCode {
    exit::block_on_supervising(async {
        let mut front = FrontLink::connect(&args.signals, Workload::Job)?;
        let name = args.lock_name()?;
        let work = async { args.run_locked(&name, &mut front).await.inspect_err(counters::record_error) };
        args.telemetry.observe(&name, args.verbose, work).await
    })
}

impl Args {
    fn lock_name(&self) -> Result<LockName, CliError> {
        LockName::new(self.name.as_bytes()).map_err(|error| CliError::Usage(error.to_string()))
    }

    /// Waits for the lock, runs the command under it, and shuts the client down.
    async fn run_locked(&self, name: &LockName, front: &mut FrontLink) -> Result<ExitCode, CliError> {
        let Attempt { locks, margins, acquired } = self.connect_and_acquire(name, front).await?;

        let mut released = Ok(());
        let result = match acquired {
            Ok(Ok(Some(guard))) => match self.run_command(&locks, guard, margins, front).await {
                Ok((code, release)) => {
                    released = release;
                    counters::record_exit(code);
                    Ok(code.into())
                }
                Err(error) => Err(error),
            },
            Ok(Ok(None)) => Ok(self.not_acquired(&self.explain_skip(&locks, name).await)),
            Ok(Err(error)) => self.not_granted(error),
            Err(interrupted) => Err(interrupted),
        };

        // Nodes may have granted the lock too late, or not have confirmed its release. This
        // releases it there.
        let unsettled = shutdown::after_release(&locks, front).await;
        if unsettled > 0 {
            front.warn_if_unconfirmed(&released);
        } else if self.verbose && matches!(released, Err(ReleaseError::Unconfirmed { .. })) {
            front.info("released");
        }
        result
    }

    /// Starts a client and waits for the lock. Begins again with a new client if the nodes store
    /// another maxExpiration.
    async fn connect_and_acquire(&self, name: &LockName, front: &mut FrontLink) -> Result<Attempt, CliError> {
        let started = Instant::now();
        let builder = self.builder(front)?;

        loop {
            let built = front.unless_interrupted(|| start::within(&builder, self.wait_limit())).await?;
            if matches!(built, Err(BuildError::NoQuorum { .. })) {
                counters::count_unavailable(Instant::now().saturating_since(started));
            }

            let locks = built?;
            warnings::show();
            let margins = self.source.margins(&locks, self.grace)?;

            let result = front
                .standing_by(self.standby_after(), || self.acquire_unless_outdated(&locks, name, started))
                .await;
            if let Some(acquired) = result.transpose() {
                return Ok(Attempt { locks, margins, acquired });
            }

            locks.shutdown(SHUTDOWN_TIMEOUT).await;
        }
    }

    fn builder(&self, front: &FrontLink) -> Result<LocksBuilder, CliError> {
        let mut builder = self.source.builder()?.holder_pid(front.pid);
        if self.wait_limit().is_some() {
            // The wait for the lock includes the wait for nodes.
            builder = builder.start_without_quorum().unlimited_retries();
        }
        if self.max_time.is_some() {
            // A file's renewLimit must not stop the command earlier.
            builder = builder.renew_at_most(Duration::MAX);
        }
        if let Some(delay) = self.takeover_delay {
            builder = builder.takeover_delay(delay);
        }
        if let Some(time) = self.at_least.max(self.takeover_delay) {
            builder = self.source.allow_extra_time(builder, time);
        }
        Ok(builder)
    }

    /// Waits for the lock. `None` if the client's maxExpiration turns out to be outdated.
    async fn acquire_unless_outdated(
        &self,
        locks: &Locks,
        name: &LockName,
        started: Instant,
    ) -> Option<Acquired> {
        // The wait begins again after Ctrl-Z, but its limit does not.
        let waited = Instant::now().saturating_since(started);
        let limit = self.wait_limit().map(|limit| limit.saturating_sub(waited));

        let is_outdated = || count_other_max_ttl(locks) >= locks.quorum().size() || has_longer_max_ttl(locks);
        self.source.unless_outdated(is_outdated, self.acquire_and_explain_delays(locks, name, limit)).await
    }

    /// How long to wait, if the wait has a limit and is allowed at all.
    fn wait_limit(&self) -> Option<Duration> {
        if self.no_wait {
            return None;
        }

        self.wait.filter(|limit| !limit.is_zero())
    }

    /// How long a wait must last until the service manager learns that this process is a standby. A
    /// command that starts at once reports its readiness itself.
    fn standby_after(&self) -> Duration {
        if self.waits_forever() { Duration::from_secs(1) } else { Duration::MAX }
    }

    /// Whether the wait for a holder has no limit.
    fn waits_forever(&self) -> bool {
        !self.no_wait && self.wait.is_none() && !self.is_scheduled()
    }

    /// Acquires the lock, or with `--slots` a permit. `limit` is the rest of `--wait`.
    async fn acquire(&self, locks: &Locks, name: &LockName, limit: Option<Duration>) -> Acquired {
        let program = supervise::program_name(&self.command_line());
        let min_hold = self.at_least.unwrap_or_default();

        // A limit that is used up still allows a single try.
        let limit = limit.filter(|limit| !limit.is_zero());
        let waits = limit.is_some() || self.waits_forever();

        if let Some(slots) = self.slots {
            let mut semaphore =
                locks.semaphore(name.as_bytes(), slots).description(program).hold_at_least(min_hold);
            if let Some(limit) = limit {
                semaphore = semaphore.wait_at_most(limit);
            }

            let permit =
                if waits { Some(semaphore.acquire().await?) } else { semaphore.try_acquire().await? };
            return Ok(permit.map(Permit::into_guard));
        }

        let mut lock = locks.lock(name.as_bytes()).description(program).hold_at_least(min_hold);
        if let Some(period) = self.once_per {
            lock = self.retry.apply(lock.once_per(period));
        }
        if self.shared {
            lock = lock.shared();
        }
        if let Some(limit) = limit {
            lock = lock.wait_at_most(limit);
        }

        if waits {
            return lock.acquire().await.map(Some);
        }
        if self.once_per.is_some() {
            return self.try_periodic(lock).await;
        }
        lock.try_acquire().await
    }

    /// The program and its arguments.
    fn command_line(&self) -> Vec<OsString> {
        match &self.shell {
            Some(command) => {
                let shell = env::var_os("SHELL").filter(|shell| !shell.is_empty());
                vec![shell.unwrap_or_else(|| "/bin/sh".into()), "-c".into(), command.clone()]
            }
            None => self.words.clone(),
        }
    }

    /// Skips the command if the lock is taken or the job is not due. Anything else is a failure.
    fn not_granted(&self, error: AcquireError) -> Result<ExitCode, CliError> {
        if let AcquireError::NotDue(period) = &error {
            self.check_period(period)?;
        }
        if !error.is_busy() {
            return Err(error.into());
        }

        Ok(self.not_acquired(&error.to_string()))
    }

    /// The exit code of a skipped command. Prints nothing by default, like `flock`.
    fn not_acquired(&self, why: &str) -> ExitCode {
        if log::is_on() {
            log::info(format_args!("the command is skipped: {why}"));
        } else if self.verbose {
            log::info(why);
        }
        self.conflict_exit_code.into()
    }

    /// Runs the command and releases the lock. Returns the exit code, and the result of the
    /// release.
    async fn run_command(
        &self,
        locks: &Locks,
        guard: LockGuard,
        margins: Margins,
        front: &mut FrontLink,
    ) -> Result<(u8, Result<(), ReleaseError>), CliError> {
        let min_hold_end = self.at_least.map(|time| Instant::now().saturating_add(time));
        let job = async |front: &mut FrontLink| self.run_job(locks, &guard, margins, front).await;
        let outcome = unstarted::keep_due(&guard, &self.command_line(), front, job).await?;

        // In an outage, recording a success can outlast the validity. The command has ended by
        // then.
        let was_valid = guard.is_valid();
        self.retry.record(&guard, &outcome, front, self.verbose).await;
        let has_expired_since = was_valid && guard.state() == LockState::Lost(LostReason::Expired);

        match outcome.ending {
            Ending::Release => {}
            Ending::CutShort | Ending::Stopped => guard.mark_cut_short(),
            Ending::Expire => return Ok((self.let_expire(guard, &outcome, front), Ok(()))),
        }

        let held = guard.held();
        let is_delayed = outcome.ending == Ending::Stopped && self.at_least.is_none();
        let outage = guard.renewal_error();
        let released = guard.release().await;
        if let Some(delayed) = DelayedRelease::of(&held, min_hold_end) {
            delayed.report(outage.as_ref(), self.verbose, front);
            delayed.wait(front).await;
        } else if (self.verbose || (is_delayed && held.kept_until().is_some()))
            && let Some(text) = self.describe_end(&held, &outcome, &released)
        {
            front.info(text);
        }

        // Only a caller that waits and runs without a limit is a service with standbys.
        let is_service = self.waits_forever() && self.max_time.is_none_or(|limit| limit.is_zero());
        if outcome.is_broken() && is_service && !locks.has_wait_queue() {
            supervise::delay_exit(&held, front).await;
        }

        let code = match (outcome.reason, &released) {
            // Another holder may have had the lock while the command still ran.
            (EndReason::Normal, Err(error @ ReleaseError::NotHeld { .. })) if !has_expired_since => {
                log::warn(error);
                exit::TRY_LATER
            }
            (EndReason::LockLost(_), _) => exit::TRY_LATER,
            (EndReason::Normal | EndReason::FrontDied, _) => outcome.exit_code,
        };
        Ok((code, released))
    }

    /// Leaves the keys on the nodes, because processes of the command are still running. Returns
    /// the exit code.
    fn let_expire(&self, guard: LockGuard, outcome: &Outcome, front: &mut FrontLink) -> u8 {
        guard.let_expire();
        if self.verbose {
            front.info("the lock is left to expire");
        }

        if matches!(outcome.reason, EndReason::LockLost(_)) { exit::TRY_LATER } else { outcome.exit_code }
    }

    /// Runs the command under the lock. An error means that it was not started.
    async fn run_job(
        &self,
        locks: &Locks,
        guard: &LockGuard,
        margins: Margins,
        front: &mut FrontLink,
    ) -> Result<Outcome, CliError> {
        if !margins.allow_start(guard.remaining()) {
            // The nodes took so long to reply that the command would be stopped at once.
            guard.extend().await.map_err(|error| CliError::Unavailable(error.to_string()))?;
        }
        if self.verbose {
            front.info(self.describe_hold(guard));
        }

        let mut job = Job::new(guard.name(), self.command_line());
        job.renew_limit = locks.renew_limit();
        job.leaves_services = self.close;
        job.must_finish = true;
        // Zero is no limit, as for timeout(1).
        job.max_time = self.max_time.filter(|limit| !limit.is_zero());
        Ok(supervise::run(&job, guard, margins, front, std::future::pending()).await?)
    }

    fn describe_hold(&self, guard: &LockGuard) -> String {
        let mut text = format!("{} is held", self.name.to_string_lossy());
        if self.shared {
            text += " as a reader";
        }
        if let Some((_, slot)) = guard.name().permit() {
            text += &format!(", slot {slot}");
        }
        if let Some(token) = guard.fencing_token() {
            text += &format!(", fencing token {token}");
        }
        text
    }

    /// Says what has become of the keys, unless their release has failed.
    fn describe_end(
        &self,
        held: &Held,
        outcome: &Outcome,
        released: &Result<(), ReleaseError>,
    ) -> Option<String> {
        let held_for = Instant::now().saturating_since(held.acquired_at());
        let is_only_min_hold =
            outcome.ending == Ending::Release && self.at_least.is_some_and(|time| held_for < time);
        if !is_only_min_hold && held.kept_until().is_some() {
            return Some("the lock is left to expire".to_owned());
        }

        released.as_ref().ok()?;
        let Some(time) = self.at_least else { return Some("released".to_owned()) };

        let whom = if self.shared { "writers" } else { "others" };
        Some(format!("released; {whom} are kept out until {time:?} after the start"))
    }
}
