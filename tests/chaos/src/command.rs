//! The command line of `redlock-chaos`.

mod hold;
mod model;
mod mutants;
mod scenarios;
mod simulate;
mod soak;

use std::env;
use std::error::Error;
use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::program::keeper;
use crate::{chaos, open_files, worker};

const AFTER_HELP: &str = "\
The program locks on the Redis URLs in REDLOCK_NODES, with the TTL in CHAOS_TTL_MS.
With --fleet sentinel, it asks CHAOS_SENTINELS for the master CHAOS_MASTER_NAME.
It sends lines to the TCP address in CHAOS_REPORT, and waits for `ok` after each:
  enter NAME [TOKEN]  after it has acquired a lock; a reader sends enter-shared
  valid MS            how long the lock is still valid (optional, repeatable)
  alive               a heartbeat in a long hold without `valid` (optional)
  leave               before it releases the lock

Examples:
  redlock-chaos -- redlock run job -- redlock-chaos hold job -- sleep 0.05
  redlock-chaos --faults amnesia --for 20s -- python3 client.py
  redlock-chaos --check ./verify-data -- ./service
  redlock-chaos --fleet sentinel -- docker run my-service

Exit codes:
  0  no violation
  1  a violation
  2  too little evidence, or the program did not run";

/// Tests whether a program's locks survive failing nodes, networks and processes
#[derive(Parser)]
#[command(name = "redlock-chaos", version, args_conflicts_with_subcommands = true, after_help = AFTER_HELP)]
struct Command {
    #[command(flatten)]
    run: chaos::Options,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand)]
enum Action {
    /// Report a hold around a command, from a script under test
    Hold(hold::Options),
    /// Test this library against the known failures of Redlock, on real servers
    Scenarios(scenarios::Options),
    /// Test this library in a deterministic simulation
    Simulate(simulate::Options),
    /// Check every state of a model of this library's protocol
    Model(model::Options),
    /// Check that a test fails without each safeguard of this library
    Mutants(mutants::Options),
    /// Test this library for leaks while servers hang and restart
    Soak(soak::Options),
    /// Run one built-in client
    #[command(hide = true)]
    Worker(worker::Options),
    /// Run one copy of a program, and kill its processes when stdin closes
    #[command(hide = true)]
    Keeper {
        /// The name of the container that the command starts
        #[arg(long)]
        container: Option<String>,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
}

/// Whether a test has passed, or the error that kept it from running.
type TestResult = Result<bool, Box<dyn Error>>;

pub fn main() -> ExitCode {
    match run(Command::parse()) {
        Ok(exit_code) => ExitCode::from(exit_code),
        Err(error) => {
            eprintln!("redlock-chaos: {error}");
            ExitCode::from(2)
        }
    }
}

fn run(command: Command) -> Result<u8, Box<dyn Error>> {
    match command.action {
        None => Ok(chaos::run(&command.run, &env::current_exe()?)? as u8),
        Some(Action::Hold(options)) => Ok(hold::run(&options)?),
        Some(Action::Keeper { container: None, command }) => Ok(keeper::run(&command)?),
        Some(Action::Keeper { container: Some(name), command }) => Ok(keeper::run_container(&command, name)?),
        Some(Action::Scenarios(options)) => {
            scenarios::run(&options).map(exit_code).map_err(open_files::add_advice)
        }
        Some(Action::Simulate(options)) => simulate::run(&options).map(exit_code),
        Some(Action::Model(options)) => model::run(&options).map(exit_code),
        Some(Action::Mutants(options)) => {
            mutants::run(&options).map(exit_code).map_err(open_files::add_advice)
        }
        Some(Action::Soak(options)) => soak::run(&options).map(exit_code).map_err(open_files::add_advice),
        Some(Action::Worker(options)) => worker::run(&options).map(|()| 0),
    }
}

fn exit_code(has_passed: bool) -> u8 {
    if has_passed { 0 } else { 1 }
}
