//! Crosses every way for a command to end with `run` and `elect`, with and without a takeover
//! delay. The simulation's tests `endings` do the same for the library.

use std::process::Command;

use redlock::testing::servers::RedisFleet;
use rustix::process::Signal;

use crate::processes::{send, until_gone};
use crate::support::{Process, Sandbox, configured, eventually, finish, fleet, on, wrapped};

const BOTH: &[&str] = &["run", "elect"];
const DELAY: &str = "takeoverDelay = '20s'";
const SHORT_TTL: &str = "expiration = '4s'";

/// A job that prints its process id, and runs until its stdin is closed.
const JOB: &[&str] = &["sh", "-c", "echo $$; exec cat"];

/// What becomes of the keys.
#[derive(Clone, Copy)]
enum Keys {
    Released,
    /// They stay with a takeover delay, and are released without one.
    Delayed,
    /// The same for `run`. `elect` releases them.
    DelayedForJobs,
    /// The same as `Delayed`, but so late that a release cannot be told from their expiry.
    DelayedOrExpired,
    Kept,
}

/// A `redlock` whose job is running.
struct Holder {
    name: String,
    has_delay: bool,
    process: Process,
    job: i32,
    owner: String,
}

/// One holder for each subcommand, with and without a delay.
struct Table {
    fleet: RedisFleet,
    holders: Vec<Holder>,
}

impl Table {
    fn start(subcommands: &[&str], settings: &str, options: &[&str]) -> Self {
        Self::start_with(subcommands, settings, options, JOB, |command| command)
    }

    fn start_with(
        subcommands: &[&str],
        settings: &str,
        options: &[&str],
        job: &[&str],
        wrap: fn(Command) -> Command,
    ) -> Self {
        let fleet = fleet(3);
        let mut holders = Vec::new();

        for subcommand in subcommands {
            for (has_delay, delay) in [(false, ""), (true, DELAY)] {
                let name = format!("{subcommand}-{has_delay}");
                let mut command = configured(&fleet.urls(), &format!("{settings}\n{delay}"), &[subcommand]);
                command.args(options).arg(&name).args(job);

                let mut process = Process::start(wrap(command));
                let job = process.number();
                eventually("the last node has the key", || owner(&fleet, &name).is_some());
                let owner = owner(&fleet, &name).unwrap();
                holders.push(Holder { name, has_delay, process, job, owner });
            }
        }

        Self { fleet, holders }
    }

    fn signal(&self, signal: Signal) {
        self.holders.iter().for_each(|holder| holder.process.signal(signal));
    }

    /// Gives each lock to another owner on a majority. The last node keeps the holder's key.
    fn steal(&self) {
        for holder in &self.holders {
            for node in 0..2 {
                let key = format!("redlock:{}", holder.name);
                self.fleet.server(node).command(&["SET", &key, "somebody else", "PX", "60000"]).unwrap();
            }
        }
    }

    fn set_permissions(&self, rule: &str) {
        for server in &self.fleet {
            server.command(&["ACL", "SETUSER", "locker", rule]).unwrap();
        }
    }

    fn await_jobs(&self) {
        self.holders.iter().for_each(|holder| until_gone(&[holder.job]));
    }

    fn await_exits(&self) {
        self.holders.iter().for_each(|holder| until_gone(&[holder.process.pid()]));
    }

    fn await_report(&self, text: &str) {
        self.holders.iter().for_each(|holder| holder.process.wait_for_stderr(text));
    }

    /// Waits until each `redlock` has exited, and checks its keys.
    fn assert_keys(self, keys: Keys) {
        for Holder { name, has_delay, mut process, owner: first_owner, .. } in self.holders {
            // After a loss, `elect` campaigns again.
            if process.is_running() {
                process.signal(Signal::TERM);
            }
            let ran = process.finish();
            let is_kept = || owner(&self.fleet, &name).as_ref() == Some(&first_owner);

            let is_leader = name.starts_with("elect");
            let has_delay = has_delay && !(is_leader && matches!(keys, Keys::DelayedForJobs));
            match (keys, has_delay) {
                (Keys::Kept, _) | (Keys::Delayed | Keys::DelayedForJobs | Keys::DelayedOrExpired, true) => {
                    assert!(is_kept(), "{name} was released: {ran}");
                }
                (Keys::Released, _) | (Keys::Delayed | Keys::DelayedForJobs, false) => {
                    assert!(!is_kept(), "{name} is kept: {ran}")
                }
                (Keys::DelayedOrExpired, false) => eventually("the key is gone", || !is_kept()),
            }
        }
    }
}

/// The owner of a lock on the last node.
fn owner(fleet: &RedisFleet, name: &str) -> Option<String> {
    let reply = fleet.server(2).command(&["GET", &format!("redlock:{name}")]).unwrap();
    reply.text().map(|text| text.to_owned())
}

#[test]
fn job_that_exits_by_itself_releases_at_once() {
    for (subcommands, job) in [(BOTH, JOB), (&["run"], &["sh", "-c", "echo $$; cat; exit 3"])] {
        let mut table = Table::start_with(subcommands, "", &[], job, |command| command);
        table.holders.iter_mut().for_each(|holder| holder.process.close_stdin());
        table.await_exits();
        table.assert_keys(Keys::Released);
    }
}

#[test]
fn requested_stop_delays_the_next_job_but_no_leader() {
    let table = Table::start(BOTH, "", &[]);
    table.signal(Signal::TERM);
    table.await_jobs();
    table.assert_keys(Keys::DelayedForJobs);
}

#[test]
fn requested_stop_that_needs_a_kill_delays_only_the_next_job() {
    let deaf = ["sh", "-c", "trap '' TERM; echo $$; exec cat"];
    let table = Table::start_with(BOTH, "", &["--stop-timeout", "0.1"], &deaf, |command| command);
    table.signal(Signal::TERM);
    table.await_report("killing it");
    table.assert_keys(Keys::DelayedForJobs);
}

#[test]
fn job_that_is_stopped_and_exits_with_0_releases_at_once() {
    let tidy = ["sh", "-c", "trap 'exit 0' TERM; echo $$; while :; do sleep 0.1; done"];
    let table = Table::start_with(BOTH, "", &[], &tidy, |command| command);
    table.signal(Signal::TERM);
    table.await_jobs();
    table.assert_keys(Keys::Released);

    let table = Table::start_with(&["run"], "", &["--max-time", "3"], &tidy, |command| command);
    table.await_report("--max-time");
    table.assert_keys(Keys::Released);
}

#[test]
fn stop_signal_to_the_command_alone_delays_only_the_next_job() {
    let table = Table::start(BOTH, "", &[]);
    table.holders.iter().for_each(|holder| send(holder.job, Signal::TERM));
    table.await_exits();
    table.assert_keys(Keys::DelayedForJobs);
}

#[test]
fn job_that_somebody_else_kills_delays_the_next_holder() {
    let behind_a_shell = &["sh", "-c", "sh -c 'echo $$; exec cat'; exit $?"];
    for job in [JOB, behind_a_shell] {
        let table = Table::start_with(BOTH, "", &[], job, |command| command);
        table.holders.iter().for_each(|holder| send(holder.job, Signal::KILL));
        table.await_exits();
        table.assert_keys(Keys::Delayed);
    }
}

#[test]
fn minimum_hold_time_does_not_hide_the_delay_of_a_killed_job() {
    let arguments =
        ["run", "-v", "--at-least", "8", "--takeover-delay", "20", "a", "sh", "-c", "kill -KILL $$"];
    finish(on(&fleet(1), &arguments)).exits(137).reports("the lock is left to expire");
}

#[test]
fn kill_after_a_requested_stop_delays_only_the_next_job() {
    let slow = ["sh", "-c", "trap 'echo stopping >&2' TERM; echo $$; while :; do sleep 0.1; done"];
    let table = Table::start_with(BOTH, "", &[], &slow, |command| command);
    table.signal(Signal::TERM);
    table.await_report("stopping");
    table.holders.iter().for_each(|holder| send(holder.job, Signal::KILL));
    table.assert_keys(Keys::DelayedForJobs);
}

/// That is how an outer `redlock run` ends an inner one.
#[test]
fn requested_stop_in_an_outage_delays_the_next_holder() {
    let table = Table::start(BOTH, "", &["--log", "text"]);
    table.set_permissions("-@scripting");
    table.await_report("renewal fails");
    table.signal(Signal::TERM);
    table.await_exits();

    // Without a delay, the release was attempted too, but the nodes have refused it.
    for holder in table.holders {
        let ran = holder.process.finish();
        assert_eq!(ran.stderr.contains("release is not confirmed"), !holder.has_delay, "{ran}");
    }
}

#[test]
fn max_time_delays_the_next_job() {
    let table = Table::start(&["run"], "", &["--max-time", "3"]);
    table.await_report("--max-time");
    table.assert_keys(Keys::DelayedForJobs);
}

#[test]
fn killed_front_delays_the_next_holder() {
    let table = Table::start(BOTH, "", &[]);
    table.signal(Signal::KILL);
    table.await_jobs();
    table.assert_keys(Keys::Delayed);
}

/// The job dies together with the front, so the keeper may notice either first.
#[test]
#[cfg(linux_side)] // The portable side refuses --foreground.
fn killed_process_group_delays_the_next_holder() {
    use std::os::unix::process::CommandExt as _;

    use rustix::process::{Pid, kill_process_group};

    let in_own_group = |mut command: Command| {
        command.process_group(0);
        command
    };
    let table = Table::start_with(BOTH, "", &["--foreground"], JOB, in_own_group);

    for holder in &table.holders {
        kill_process_group(Pid::from_raw(holder.process.pid()).unwrap(), Signal::KILL).unwrap();
    }
    table.await_jobs();
    table.assert_keys(Keys::Delayed);
}

#[test]
fn loss_delays_the_next_holder() {
    let table = Table::start(BOTH, "", &[]);
    table.steal();
    table.await_report("somebody else holds it");
    table.assert_keys(Keys::Delayed);
}

#[test]
fn outage_delays_the_next_holder() {
    let table = Table::start(BOTH, SHORT_TTL, &[]);
    table.set_permissions("-@scripting");
    table.await_jobs();
    table.set_permissions("+@scripting");
    table.assert_keys(Keys::DelayedOrExpired);
}

#[test]
fn renewal_limit_is_named_and_delays_the_next_holder() {
    let table = Table::start(BOTH, &format!("{SHORT_TTL}\nrenewLimit = '1500ms'"), &[]);
    table.await_report("the lock has reached its renewLimit of 1.5s");
    table.assert_keys(Keys::DelayedOrExpired);
}

#[test]
fn failed_check_delays_the_next_leader() {
    let sandbox = Sandbox::new();
    let check = format!("[\"test\", \"!\", \"-e\", {:?}]", sandbox.path("broken"));
    let table = Table::start(&["elect"], "", &["--check", &check, "--check-interval", "0.1"]);

    sandbox.write("broken", "");
    table.await_report("stopping the command");
    table.assert_keys(Keys::Delayed);
}

#[test]
fn option_overrides_the_configured_delay() {
    for (delay, keys) in [("0", Keys::Released), ("20", Keys::Kept)] {
        let table = Table::start(BOTH, "", &["--takeover-delay", delay]);
        table.signal(Signal::KILL);
        table.await_jobs();
        table.assert_keys(keys);
    }
}

#[test]
#[cfg(target_os = "linux")] // It needs setpriv.
fn job_that_cannot_be_killed_keeps_the_keys_as_root() {
    let job = ["setpriv", "--reuid", "65534", "sh", "-c", "echo $$; exec sleep 100 >/dev/null 2>&1"];
    let without_kill =
        |command| wrapped(&["setpriv", "--bounding-set", "-kill", "--inh-caps", "-kill"], &command);
    let table = Table::start_with(BOTH, "", &[], &job, without_kill);

    table.steal();
    table.await_report("keeps running without the lock");
    table.holders.iter().for_each(|holder| send(holder.job, Signal::KILL));
    table.assert_keys(Keys::Kept);
}
