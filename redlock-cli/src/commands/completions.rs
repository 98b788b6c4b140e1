//! `redlock completions`: prints completion scripts for shells.

use std::process::ExitCode;

use clap::CommandFactory as _;
use clap_complete::Shell;

use crate::commands::Cli;
use crate::output;
use crate::parse::Lenient;

/// Print shell completions
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  redlock completions bash > /etc/bash_completion.d/redlock
  redlock completions zsh > /usr/local/share/zsh/site-functions/_redlock
  redlock completions fish > ~/.config/fish/completions/redlock.fish

Exit codes: 0 success, 64 usage")]
pub(crate) struct Args {
    /// The shell
    #[arg(value_parser = Lenient(clap::value_parser!(Supported)))]
    shell: Supported,
}

/// clap supports more shells, but these are tested.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Supported {
    Bash,
    Zsh,
    Fish,
}

/// Prints the script of a shell.
pub(crate) fn run(args: Args) -> ExitCode {
    let shell = match args.shell {
        Supported::Bash => Shell::Bash,
        Supported::Zsh => Shell::Zsh,
        Supported::Fish => Shell::Fish,
    };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "redlock", &mut script);
    output::print(String::from_utf8_lossy(&script));
    ExitCode::SUCCESS
}
