//! The command line, and one module for each subcommand. They share code only through the helpers
//! outside of this folder.

mod completions;
#[cfg(feature = "demo")]
mod demo;
#[cfg(not(feature = "demo"))]
#[path = "commands/no_demo.rs"]
mod demo;
mod doctor;
mod elect;
mod init;
mod leading;
mod list;
mod man;
mod nodes;
mod observe;
mod reset;
mod revoke;
mod run;
mod status;
mod switches;
mod wait;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::{exit, supervise};
pub(crate) use switches::refuse_switch_values;

/// A distributed lock over independent Redis servers: run commands under a lock, elect leaders,
/// manage the nodes.
#[derive(Debug, Parser)]
#[command(name = "redlock", version, after_help = exit::HELP)]
pub(crate) struct Cli {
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

/// Runs the subcommand.
pub(crate) fn run(cli: Cli) -> ExitCode {
    match cli.command {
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
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn help_lists_only_what_is_built_in() {
        let features = [
            ("--metrics-file", cfg!(feature = "metrics")),
            ("rediss://", cfg!(any(feature = "tls", feature = "tls-aws-lc-rs"))),
            ("memcached://", cfg!(feature = "memcached")),
            ("etcd://", cfg!(feature = "etcd")),
            ("zookeeper://", cfg!(feature = "zookeeper")),
        ];

        for subcommand in ["run", "elect"] {
            let help = Cli::command().find_subcommand_mut(subcommand).unwrap().render_long_help().to_string();
            for (text, is_built) in features {
                assert_eq!(help.contains(text), is_built, "{text}: {help}");
            }
        }
    }

    #[test]
    fn every_option_accepts_capitals_and_white_space() {
        let mut commands = vec![Cli::command()];
        let mut checked = 0;

        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().filter(|inner| !inner.is_hide_set()).cloned());
            for arg in
                command.get_arguments().filter(|arg| arg.get_action().takes_values() && !arg.is_hide_set())
            {
                let alone = clap::Command::new("x")
                    .arg(clap::Arg::new("value").value_parser(arg.get_value_parser().clone()));
                let accepts = |value: &str| alone.clone().try_get_matches_from(["x", value]).is_ok();
                let plain: Vec<_> = ["2", "30s", "json", "error", "bash", "hup", "eviction"]
                    .into_iter()
                    .filter(|value| accepts(value))
                    .collect();

                assert!(!plain.is_empty(), "no sample for {}", arg.get_id());
                for value in plain {
                    assert!(accepts(&format!(" {} \r\n", value.to_uppercase())), "{}: {value}", arg.get_id());
                }
                checked += 1;
            }
        }

        assert!(checked > 50, "{checked}");
    }
}
