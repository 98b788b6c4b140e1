//! The `redlock` command.

mod atomic_file;
mod completions;
#[cfg(feature = "demo")]
mod demo;
#[cfg(not(feature = "demo"))]
#[path = "no_demo.rs"]
mod demo;
mod doctor;
#[cfg(test)]
mod documented;
mod duration;
mod elect;
mod exit;
mod file_thread;
mod init;
mod leading;
mod list;
mod man;
mod mounts;
mod nodes;
mod observe;
mod output;
mod periods;
mod permits;
mod readiness;
mod reset;
mod revoke;
mod run;
mod source;
mod status;
mod supervise;
mod telemetry;
mod terminal;
mod typed;
mod wait;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// A distributed lock over independent Redis servers: run commands under a lock, elect leaders, manage the nodes.
#[derive(Debug, Parser)]
#[command(name = "redlock", version, after_help = exit::HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// The hidden ones are for processes that this program starts itself.
#[derive(Debug, Subcommand)]
enum Command {
    Run(run::Args),
    #[command(hide = true)]
    RunKeeper(run::Args),
    Elect(elect::Args),
    #[command(hide = true)]
    ElectKeeper(elect::Args),
    #[command(hide = true)]
    ElectCheck(elect::CheckProcessArgs),
    #[command(name = "exec-command", hide = true)]
    Exec(supervise::ExecArgs),
    #[command(hide = true)]
    Witness,
    #[command(hide = true)]
    Listener {
        group: i32,
    },
    Leading(leading::Args),
    Observe(observe::Args),
    Init(init::Args),
    Status(status::Args),
    List(list::Args),
    Revoke(revoke::Args),
    Reset(reset::Args),
    Doctor(doctor::Args),
    Wait(wait::Args),
    Nodes(nodes::Args),
    Demo(demo::Args),
    #[cfg(feature = "demo")]
    #[command(hide = true)]
    DemoWorker(demo::WorkerArgs),
    Completions(completions::Args),
    Man(man::Args),
}

fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().collect();
    if let Err(error) = typed::refuse_switch_values(&words) {
        return output::finish(error.report());
    }
    let cli = match Cli::try_parse_from(words) {
        Ok(cli) => cli,
        Err(error) => return output::finish(exit::print_clap(&error)),
    };
    let code = match cli.command {
        Command::Run(args) => run::run(&args),
        Command::RunKeeper(args) => run::run_keeper(&args),
        Command::Elect(args) => elect::run(&args),
        Command::ElectKeeper(args) => elect::run_keeper(&args),
        Command::ElectCheck(args) => elect::run_check_process(&args),
        Command::Exec(args) => supervise::exec(args),
        Command::Witness => supervise::witness(),
        Command::Listener { group } => supervise::listener(group),
        Command::Leading(args) => leading::run(&args),
        Command::Observe(args) => observe::run(args),
        Command::Init(args) => init::run(args),
        Command::Status(args) => status::run(args),
        Command::List(args) => list::run(args),
        Command::Reset(args) => reset::run(args),
        Command::Revoke(args) => revoke::run(args),
        Command::Doctor(args) => doctor::run(args),
        Command::Wait(args) => wait::run(args),
        Command::Nodes(args) => nodes::run(args),
        Command::Demo(args) => demo::run(args),
        #[cfg(feature = "demo")]
        Command::DemoWorker(args) => demo::run_worker(args),
        Command::Completions(args) => completions::run(args),
        Command::Man(args) => man::run(args),
    };
    let code = output::finish(code);
    telemetry::log::flush();
    code
}
