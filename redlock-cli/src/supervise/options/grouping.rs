//! The process group in which the command starts.

use std::env;

use crate::exit::CliError;
use crate::parse;
use crate::supervise::signal_rule::Workload;
use crate::supervise::system::{self, tty};

/// The variable that stands for `--foreground`. The command inherits it.
const VARIABLE: &str = "REDLOCK_FOREGROUND";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grouping {
    /// The command leads a group of its own, and borrows the terminal.
    Own,
    /// The command stays in the caller's group (`--foreground`). That group contains unrelated
    /// processes, so ours are signalled one by one.
    Caller,
}

impl Grouping {
    /// The choice of the flag, or else of the variable.
    pub(crate) fn new(has_flag: bool) -> Result<Self, CliError> {
        if has_flag {
            return Ok(Self::Caller);
        }

        let Some(text) = env::var_os(VARIABLE) else { return Ok(Self::Own) };
        match parse::boolean(&text) {
            Some(true) => Ok(Self::Caller),
            Some(false) => Ok(Self::Own),
            None => Err(CliError::Misconfigured(format!("{VARIABLE}: expected true, false, 1 or 0"))),
        }
    }

    /// Whether the group has no id in this PID namespace. The keeper must then stay in it until the
    /// command has started. Call it in the front.
    pub(crate) fn must_be_inherited(self) -> bool {
        self == Self::Caller && tty::own_group().is_none()
    }

    /// Refuses the caller's group where the command could not join it, or could outlive the lock in
    /// it. Call it in the front.
    pub(crate) fn validate(self, workload: Workload) -> Result<(), CliError> {
        if self == Self::Own {
            return Ok(());
        }

        if let Some(why) = system::why_search_is_incomplete() {
            return Err(refusal(&format!("{why}, so work could outlive the lock")));
        }
        if self.must_be_inherited() && workload == Workload::Service {
            return Err(refusal(
                "the caller's process group lies outside of this PID namespace, so a restarted command \
                 could not join it",
            ));
        }
        Ok(())
    }
}

fn refusal(why: &str) -> CliError {
    CliError::Misconfigured(format!(
        "cannot use --foreground: {why}; leave the option out, and unset {VARIABLE}"
    ))
}
