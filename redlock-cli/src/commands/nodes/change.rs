//! `redlock nodes add`, `remove` and `replace`. Each run goes on until clients must be restarted.

use std::process::ExitCode;

use redlock::NodeChange;

use super::abandon;
use super::replacement::Replacement;
use super::server;
use super::steps::Position;
use crate::exit::CliError;
use crate::parse::Lenient;
use crate::source::Source;

/// Add a server
#[derive(Debug, clap::Args)]
pub(super) struct Add {
    /// The server, or @FILE for a file with its URL
    ///
    /// A Redis gets the user and password of the first node. A URL with another password must be in
    /// a file, because other users can read the command line.
    #[arg(value_name = "URL")]
    new: String,
    #[command(flatten)]
    options: Options,
}

/// Remove a server, which may be dead
#[derive(Debug, clap::Args)]
pub(super) struct Remove {
    /// The server, as a URL, host:port or @FILE
    #[arg(value_name = "URL")]
    old: String,
    #[command(flatten)]
    options: Options,
}

/// Replace a server, which may be dead, with another one
#[derive(Debug, clap::Args)]
pub(super) struct Replace {
    /// The server to remove, as a URL, host:port or @FILE
    #[arg(value_name = "OLD")]
    old: String,
    /// The server to add, as for `redlock nodes add`
    #[arg(value_name = "NEW")]
    new: String,
    #[command(flatten)]
    options: Options,
}

/// The options that all changes share.
#[derive(Debug, clap::Args)]
struct Options {
    #[command(flatten)]
    source: Source,
    /// Confirm the change, and in later runs that all clients have been restarted, without being
    /// prompted
    #[arg(long)]
    yes: bool,
    /// An unreachable server that will never come back with its data
    #[arg(long, value_name = "HOST:PORT", value_parser = |text: &str| text.trim_ascii().parse::<String>())]
    gone: Vec<String>,
    /// The step to run: 1 or 2, for replace also 3 [default: the next one]
    ///
    /// A retry with the same number repeats that step, and never advances to the next. Running a
    /// step too early is an error.
    #[arg(long, value_name = "NUMBER", value_parser = Lenient(clap::value_parser!(u8).range(1..=3)))]
    step: Option<u8>,
    /// Delete the plan of an interrupted change that has not opened a node; no other change may run
    /// meanwhile
    #[arg(long, conflicts_with = "step")]
    abandon: bool,
}

impl Add {
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        self.options.run(NodeChange::Add(server::url("URL", &self.new)?)).await
    }
}

impl Remove {
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        self.options.run(NodeChange::Remove(server::url("URL", &self.old)?)).await
    }
}

impl Replace {
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        let Options { source, yes, gone, step, abandon } = &self.options;
        let old = server::url("OLD", &self.old)?;
        let new = server::url("NEW", &self.new)?;
        server::refuse_logins(gone)?;

        let replacement = Replacement::new(source.builder()?, &old, &new, gone).await?;
        if *abandon {
            return abandon::run(&replacement.unfinished_half().await, *yes).await;
        }
        replacement.position().await?.run(*step, *yes).await
    }
}

impl Options {
    async fn run(&self, change: NodeChange) -> Result<ExitCode, CliError> {
        if self.step.is_some_and(|step| step > 2) {
            return Err(CliError::Usage("add and remove have only --step 1 and --step 2".to_owned()));
        }
        server::refuse_logins(&self.gone)?;

        let mut change = self.source.builder()?.change_nodes(change).await?;
        for address in &self.gone {
            change = change.without(address)?;
        }

        if self.abandon {
            return abandon::run(&change, self.yes).await;
        }
        let progress = change.progress().await?;
        Position { change, progress, opening_step: 1, following: None }.run(self.step, self.yes).await
    }
}
