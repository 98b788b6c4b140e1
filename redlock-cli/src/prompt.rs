//! Lets the operator confirm a change.

use std::io::{self, IsTerminal as _, Write as _};

use crate::exit::CliError;

/// Asks the operator a question, unless `yes` answers it already. `advice` says when to give
/// `--yes`.
pub(crate) fn confirm(yes: bool, question: &str, advice: &str) -> Result<(), CliError> {
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        let refused = format!("nothing was changed: there is no terminal to ask for confirmation; {advice}");
        return Err(CliError::Usage(refused));
    }

    let mut answer = String::new();
    write!(io::stderr(), "{question} [y/N] ")
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(|error| CliError::Other(format!("nothing was changed: {error}")))?;

    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::Other("nothing was changed: not confirmed".to_owned())),
    }
}
