//! The command line of a worker.

use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The number of the client, from 0
    #[arg(long)]
    pub client: usize,
    /// The configuration of its locks (TOML)
    #[arg(long)]
    pub config: PathBuf,
    /// The history file, which must not exist yet
    #[arg(long)]
    pub history: PathBuf,
    /// The seed of all random choices
    #[arg(long)]
    pub seed: u64,
    /// The number of locks: `chaos-0` and so on
    #[arg(long)]
    pub names: usize,
    /// The socket of the resource that the locks protect [default: no resource]
    #[arg(long)]
    pub resource: Option<PathBuf>,
    /// Disable this safeguard
    #[arg(long)]
    pub without: Option<String>,
    /// The number of tasks
    #[arg(long, default_value_t = 1)]
    pub tasks: usize,
    /// Also campaign in an election
    #[arg(long)]
    pub stands: bool,
    /// Also use an uncontested lock
    #[arg(long)]
    pub owns: bool,
    /// The workload
    #[arg(long, value_enum, default_value_t)]
    pub habit: Habit,
}

/// The workload of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Habit {
    /// Waits for locks, tries them, and cancels waits. Holds them briefly, for several TTLs, or until they expire. Most
    /// holds update the resource.
    #[default]
    Mixed,
    /// Reads the resource in each hold, and writes it two TTLs later without checking the lock.
    Careless,
    /// Campaigns with one task, and updates the resource carelessly in each term.
    Leads,
}

/// The name of a lock, by its number.
pub fn name_of(number: usize) -> String {
    format!("chaos-{number}")
}

impl Options {
    pub fn arguments(&self) -> Vec<OsString> {
        let mut arguments: Vec<OsString> = Vec::new();
        let mut add = |name: &str, value: OsString| arguments.extend([name.into(), value]);
        add("--client", self.client.to_string().into());
        add("--config", self.config.clone().into());
        add("--history", self.history.clone().into());
        add("--seed", self.seed.to_string().into());
        add("--names", self.names.to_string().into());
        add("--tasks", self.tasks.to_string().into());
        if let Some(resource) = &self.resource {
            add("--resource", resource.clone().into());
        }
        if let Some(without) = &self.without {
            add("--without", without.into());
        }
        let habit = match self.habit {
            Habit::Mixed => "mixed",
            Habit::Careless => "careless",
            Habit::Leads => "leads",
        };
        add("--habit", habit.into());
        let flags = [("--stands", self.stands), ("--owns", self.owns)];
        arguments.extend(flags.into_iter().filter(|(_, is_on)| *is_on).map(|(flag, _)| flag.into()));
        arguments
    }
}
