//! The process that holds the lock. It runs outside of the caller's process group, so it renews the
//! lock of a suspended job.
//!
//! The loop below collects events, [`lifecycle`] decides, and the [`supervisor`] applies that to
//! the [`tree`] of processes. None of these three depends on [`job_control`].

mod by_name;
pub(super) mod front_link;
mod history;
pub(super) mod job;
mod job_control;
pub(super) mod late_exit;
pub(super) mod lifecycle;
mod log_readers;
mod recipients;
mod stop;
pub(super) mod supervisor;
mod tree;

use std::io;

use redlock::{Held, Instant};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::{ipc::messages::ToFront, options::margins::Margins, system, system::descendants};
use crate::exit;
use front_link::FrontLink;
use history::History;
use job::Job;
use job_control::JobControl;
use lifecycle::{Event, Lifecycle, LockPhase, POLL_INTERVAL};
use stop::Stage;
use supervisor::{Outcome, Supervisor};

/// Runs a command under a lock, until it and everything that it has started have ended. Stops it
/// when `watch` completes with a reason. `watch` is dropped as soon as the command ends or gets a
/// request to stop.
///
/// Not cancel safe: if the future is dropped, the command runs on until this process ends.
pub(crate) async fn run(
    job: &Job,
    held: &Held,
    margins: Margins,
    front: &mut FrontLink,
    watch: impl Future<Output = String>,
) -> io::Result<Outcome> {
    let mut watch = Some(Box::pin(watch));
    let mut children = signal(SignalKind::child())?;

    let (mut job_control, tree) = JobControl::start(job, held.fencing_token(), front)?;
    system::track_group(Some(tree.command));
    front.send(&ToFront::Started(tree.command.as_raw_pid()));

    let lifecycle = Lifecycle::new(job, margins, front.stop_timeout, Instant::now());
    let history = History::default();
    let mut supervisor = Supervisor { held, front, lifecycle, history, tree };

    loop {
        let has_children = descendants::reap(WaitOptions::UNTRACED, |child, status| {
            child_changed(child, status, &mut supervisor, &mut job_control);
        });
        let has_processes =
            supervisor.lifecycle.awaits_processes() && (has_children || system::has_orphans());
        let reporter = job_control.reporter(&supervisor);
        if supervisor.lifecycle.may_release(has_processes, reporter) {
            job_control.leave_terminal_to_caller();
            return Ok(supervisor.finish());
        }

        if let Some(deadline) = supervisor.lifecycle.front_deadline(supervisor.validity()) {
            supervisor.front.set_until(deadline);
        }
        // A command that has ended in time must reach no limit while its last reports arrive.
        if has_processes {
            supervisor.handle(Event::Tick(reporter));
        }
        supervisor.explain_wait();
        job_control.advance(&mut supervisor);

        let lifecycle = &supervisor.lifecycle;
        if watch.is_some() && lifecycle.stop.stage() != Stage::Running {
            watch = None;
            supervisor.front.send(&ToFront::Stopping);
        }

        let mut pause = if has_processes { lifecycle.pause(Instant::now()) } else { POLL_INTERVAL };
        if job_control.needs_polling() {
            pause = pause.min(POLL_INTERVAL);
        }

        // The events of the lock come first, so that no flood of signals can delay them.
        tokio::select! {
            biased;
            reason = held.lost(), if lifecycle.lock != LockPhase::Lost => supervisor.handle(Event::Lost(reason)),
            () = held.at_risk(margins.kill), if has_processes && lifecycle.lock == LockPhase::Held => {
                supervisor.handle(Event::KillMargin);
            }
            () = held.at_risk(margins.terminate()), if has_processes && lifecycle.awaits_stop_margin() => {
                supervisor.handle(Event::StopMargin);
            }

            report = or_pending(job_control.next_report()) => job_control.handle_report(report, &mut supervisor),
            message = supervisor.front.next(), if supervisor.front.is_alive => match message {
                Some(message) => job_control.handle_message(message, &mut supervisor),
                None => {
                    job_control.leave_terminal_to_caller();
                    supervisor.front_died();
                }
            },
            _ = children.recv() => {}
            why = or_pending(watch.as_mut()) => {
                supervisor.handle(Event::Failure(format!("{why}; stopping the command")));
            }
            () = sleep(pause) => {}
        }
    }
}

/// Awaits the future. Never completes if there is none.
async fn or_pending<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

/// Handles the suspension of any child, and the end of the command itself.
fn child_changed(child: Pid, status: WaitStatus, supervisor: &mut Supervisor<'_>, control: &mut JobControl) {
    control.detect_new_terminal(supervisor);
    if let Some(signal) = status.stopping_signal().and_then(Signal::from_named_raw) {
        return control.child_stopped(child, signal, supervisor);
    }
    if child != supervisor.tree.command {
        return;
    }

    let code = match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => u8::try_from(code).unwrap_or(u8::MAX),
        (_, Some(number)) => exit::signal_code(number),
        (None, None) => return,
    };
    control.command_exited(supervisor.front);
    supervisor.tree.has_exited = true;
    supervisor.handle(Event::Exited(code));

    if let Some(signal) = status.terminating_signal().and_then(Signal::from_named_raw) {
        supervisor.command_died_of(signal);
    }
}
