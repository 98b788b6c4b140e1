//! Benchmarks of the lock and its dependencies on real servers: `cargo bench-all`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::document::{Document, appendix_of};
use crate::section::Section;
use crate::{
    Result, contention, instructions, machine, overload, production, renewal, round_trips, stores, throughput,
};

/// Measures on servers that it starts itself on loopback; tables go to stdout, progress to stderr
#[derive(Parser)]
#[command(name = "bench")]
struct Command {
    #[command(subcommand)]
    what: What,
    /// Put the chapters into this document, between their marks; can be repeated
    #[arg(long, global = true, value_name = "DOCUMENT")]
    write: Vec<PathBuf>,
}

#[derive(Subcommand)]
enum What {
    /// All of the others, one after the other; with `--write`, those of these documents
    All {
        /// As little as possible of these benchmarks, or of all: shows only that they work
        #[arg(long, num_args = 0.., value_name = "BENCHMARK", value_parser = ALL.map(|(name, _)| name))]
        quick: Option<Vec<String>>,
    },
    /// Acquire and release of free locks by one task and by many
    Throughput(throughput::Effort),
    /// Free locks, contended locks and cold starts on distant nodes that sync every write, beside
    /// rslock, etcd and redissun
    Production(production::Effort),
    /// The round trips of each call and each subcommand, on few and on many locks
    RoundTrips(round_trips::Effort),
    /// More calls than can be served, beside a leader and a quiet lock
    Overload(overload::Effort),
    /// The other process with a leader and a quiet lock
    #[command(hide = true)]
    OverloadBystander(overload::bystander::Options),
    /// A client process of `production`
    #[command(hide = true)]
    ContentionClient(contention::client::Options),
    /// Acquire and release of free locks on every store
    Stores(stores::StoresEffort),
    /// What it costs to hold many locks
    Renewal(renewal::Effort),
    /// What a cycle costs a server and the client in instructions; needs valgrind
    Instructions(instructions::Effort),
    /// The client whose instructions are counted
    #[command(hide = true)]
    InstructionsClient(instructions::Load),
}

/// The benchmarks in running order, each with the minimal options for a smoke test.
const ALL: [(&str, &str); 7] = [
    ("production", "--blocks 1 --for 50ms --tasks 2 --processes 2 --crowd 3"),
    ("round-trips", "--runs 1 --round-trip 10ms --locks 20 --keys 100"),
    ("throughput", "--blocks 5 --cycles 5 --tasks 1,2"),
    ("overload", "--for 20ms --wait 200ms --burst 130 --loads names,one-name"),
    ("renewal", "--locks 20:1s --for 1s"),
    ("stores", "--blocks 5 --cycles 2 --tasks 1"),
    ("instructions", "--cycles 64 --rows 1"),
];

pub fn main() -> Result<()> {
    let Command { what, write } = Command::parse();
    match &what {
        What::ContentionClient(options) => return contention::client::run(options),
        What::OverloadBystander(options) => return overload::bystander::run(options),
        What::InstructionsClient(load) => return load.run(),
        _ => {}
    }

    // The pipes and the proxied connections of many clients exceed the usual limit of 1,024 files.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;

    let name = std::env::args().find(|word| ALL.iter().any(|(name, _)| name == word)).unwrap_or_default();
    let is_suite = matches!(what, What::All { .. });
    let mut chosen: Vec<_> = match what {
        What::All { quick: None } => ALL.map(|(name, _)| (name, parse(name, ""))).into(),
        What::All { quick: Some(names) } => ALL
            .into_iter()
            .filter(|(name, _)| names.is_empty() || names.iter().any(|wanted| wanted == name))
            .map(|(name, least)| (name, parse(name, least)))
            .collect(),
        one => vec![(name.as_str(), one)],
    };
    let documents = write.iter().map(|path| Document::open(path)).collect::<Result<Vec<_>>>()?;
    chosen.retain(|(name, _)| documents.is_empty() || documents.iter().any(|one| one.has_chapter(name)));
    if chosen.is_empty() {
        return Err("no document has the marks of such a chapter".into());
    }

    let mut software = None;
    let count = chosen.len();
    for (index, (name, what)) in chosen.iter().enumerate() {
        if count > 1 {
            eprintln!("{} of {count}: {name}", index + 1);
        }
        let mut section = run(what)?;
        if section.title.is_empty() {
            // A child process has already reported to its parent.
            return Ok(());
        }
        if software.is_none() {
            println!("{}\n", software.insert(machine::software()?));
        }

        let appendix = section.appendix.take();
        publish(name, section, &documents)?;
        if let Some(appendix) = appendix {
            publish(&appendix_of(name), *appendix, &documents)?;
        }
    }
    match software {
        Some(software) if is_suite => documents.iter().try_for_each(|one| one.write_machine(&software)),
        _ => Ok(()),
    }
}

/// Prints a chapter, and writes it into the documents that have its marks.
fn publish(name: &str, section: Section, documents: &[Document]) -> Result<()> {
    // Chapters can be rewritten separately, so each names its own version and hardware.
    let section = section.text(machine::stamp());
    println!("{section}");
    documents.iter().filter(|one| one.has_chapter(name)).try_for_each(|one| one.write(name, &section))
}

fn parse(name: &str, arguments: &str) -> What {
    Command::parse_from(["bench", name].into_iter().chain(arguments.split_whitespace())).what
}

fn run(what: &What) -> Result<Section> {
    match what {
        What::All { .. }
        | What::ContentionClient(_)
        | What::OverloadBystander(_)
        | What::InstructionsClient(_) => Err("not one benchmark".into()),
        What::Throughput(effort) => throughput::run(effort),
        What::Production(effort) => production::run(effort),
        What::RoundTrips(effort) => round_trips::run(effort),
        What::Overload(effort) => overload::run(effort),
        What::Renewal(effort) => renewal::run(effort),
        What::Instructions(effort) => instructions::run(effort),
        What::Stores(effort) => stores::run(effort),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn all_covers_every_benchmark_with_valid_minimal_options() {
        let subcommands = Command::command();
        let shown = subcommands.get_subcommands().filter(|one| !one.is_hide_set());
        let mut named: Vec<_> = shown.map(|one| one.get_name()).collect();
        let mut all: Vec<_> = ALL.iter().map(|(name, _)| *name).chain(["all"]).collect();
        named.sort_unstable();
        all.sort_unstable();
        assert_eq!(named, all);
        for (name, least) in ALL {
            let arguments = ["bench", name].into_iter().chain(least.split_whitespace());
            assert!(Command::try_parse_from(arguments).is_ok(), "{name} {least}");
        }
    }
}
