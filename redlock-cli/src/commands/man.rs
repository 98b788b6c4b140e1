//! `redlock man`: manual pages, generated from the texts of `--help` and the sections in
//! `man/details`.

mod codes;
mod json;
mod page;

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, str};

use clap::{Command, CommandFactory as _};

use crate::commands::Cli;
use crate::exit::{self, CliError};
use crate::output;

/// Print a manual page, or write all of them
///
/// Without a SUBCOMMAND, this prints the main page, which lists the exit codes of all subcommands.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  redlock man | man -l -
  redlock man run | man -l -
  redlock man --dir /usr/local/share/man/man1

Exit codes: 0 success, 1 a page could not be written, 64 usage")]
pub(crate) struct Args {
    /// The subcommand to describe
    #[arg(value_name = "SUBCOMMAND", conflicts_with = "dir")]
    about: Option<String>,
    /// Write all pages into this directory, which must exist
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
}

/// Prints or writes pages.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(async { args.run() })
}

impl Args {
    fn run(&self) -> Result<ExitCode, CliError> {
        let redlock = redlock();
        if let Some(dir) = &self.dir {
            write_all(&redlock, dir)?;
            return Ok(ExitCode::SUCCESS);
        }

        let page = match &self.about {
            Some(name) => page::of_subcommand(find_subcommand(&redlock, name)?)?,
            None => page::of_redlock(&redlock)?,
        };
        output::print(page);
        Ok(ExitCode::SUCCESS)
    }
}

/// The whole command, with the options that clap adds.
fn redlock() -> Command {
    let mut redlock = Cli::command().disable_help_subcommand(true);
    redlock.build();
    redlock
}

fn find_subcommand<'a>(redlock: &'a Command, name: &str) -> Result<&'a Command, CliError> {
    let found = page::visible_subcommands(redlock).find(|command| command.get_name() == name);
    found.ok_or_else(|| CliError::Usage(format!("there is no subcommand {name}; redlock --help lists them")))
}

fn write_all(redlock: &Command, dir: &Path) -> Result<(), CliError> {
    write_page(dir, "redlock", page::of_redlock(redlock))?;
    for command in page::visible_subcommands(redlock) {
        write_page(dir, &format!("redlock-{}", command.get_name()), page::of_subcommand(command))?;
    }
    Ok(())
}

fn write_page(dir: &Path, name: &str, page: io::Result<String>) -> Result<(), CliError> {
    let file = dir.join(format!("{name}.1"));
    let written = page.and_then(|page| fs::write(&file, page));
    written.map_err(|error| CliError::Other(format!("{}: {error}", file.display())))
}
