//! `--abandon`: deletes the plan of a change that was interrupted before it opened a node.

use std::process::ExitCode;

use redlock::{NodeSetChange, NodeSetError};

use crate::exit::{self, CliError};
use crate::output;
use crate::prompt::confirm;

/// Deletes any plan for the set that `change` leads to. `yes` answers the question.
pub(super) async fn run(change: &NodeSetChange, yes: bool) -> Result<ExitCode, CliError> {
    let number = change.number();
    let question = format!(
        "Delete the plan for node set {number}? Make sure that no other `redlock nodes` command is running."
    );
    confirm(yes, &question, "give --yes if no other `redlock nodes` command is running")?;
    let was_planned = change.abandon().await.map_err(|error| match error {
        NodeSetError::TooFew { ref nodes, .. } => {
            let advice = "start each node and try again, or declare it permanently gone (--gone HOST:PORT)";
            CliError::Unavailable(exit::with_hints(format!("{error}; {advice}"), nodes))
        }
        error => error.into(),
    })?;

    if was_planned {
        output::line(format_args!("The plan for node set {number} is deleted. Clients keep their list."));
    } else {
        output::line(format_args!("No plan for node set {number} is stored. Nothing was changed."));
    }
    Ok(ExitCode::SUCCESS)
}
