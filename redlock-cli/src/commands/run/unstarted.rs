//! Leaves a job with `--once-per` due if its command has never begun.

use std::ffi::OsString;

use redlock::Held;

use crate::executable;
use crate::exit::{CANNOT_EXECUTE, CliError, NOT_FOUND};
use crate::supervise::{FrontLink, Outcome};

/// Awaits `run`, and gives the period back if the command could not be started. Call it before the
/// release.
pub(super) async fn keep_due(
    held: &Held,
    command_line: &[OsString],
    front: &mut FrontLink,
    run: impl AsyncFnOnce(&mut FrontLink) -> Result<Outcome, CliError>,
) -> Result<Outcome, CliError> {
    // This check comes first, because a job may delete its own program.
    let program = command_line.first().and_then(|program| program.to_str());
    let is_unusable = program.is_some_and(|program| executable::require(program, "").is_err());

    let outcome = run(front).await;

    // The exit code alone proves nothing: a script has the same ones if its last step is missing.
    let has_started = match &outcome {
        Ok(outcome) => !is_unusable || !matches!(outcome.exit_code, CANNOT_EXECUTE | NOT_FOUND),
        Err(_) => false,
    };
    if !has_started && let Err(error) = held.give_back_period().await {
        front.warn(format!(
            "{error}; check with `redlock status`, and use `redlock reset` if the job is not due"
        ));
    }
    outcome
}
