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
    /// Waits for locks, tries them, and cancels waits.
    /// Holds them briefly, for several TTLs, or until they expire. Most holds update the resource.
    #[default]
    Mixed,
    /// Reads the resource in each hold, and writes it two TTLs later without checking the lock.
    Careless,
    /// Campaigns with one task, and updates the resource carelessly in each term.
    Leads,
}

impl Habit {
    const fn as_argument(self) -> &'static str {
        match self {
            Self::Mixed => "mixed",
            Self::Careless => "careless",
            Self::Leads => "leads",
        }
    }
}

/// The name of a lock, by its number.
pub fn name_of(number: usize) -> String {
    format!("chaos-{number}")
}

impl Options {
    /// The command line that gives a worker these options.
    pub fn arguments(&self) -> Vec<OsString> {
        let mut arguments = Vec::new();
        arguments.extend(option("--client", self.client.to_string()));
        arguments.extend(option("--config", &self.config));
        arguments.extend(option("--history", &self.history));
        arguments.extend(option("--seed", self.seed.to_string()));
        arguments.extend(option("--names", self.names.to_string()));
        arguments.extend(option("--tasks", self.tasks.to_string()));

        if let Some(resource) = &self.resource {
            arguments.extend(option("--resource", resource));
        }
        if let Some(without) = &self.without {
            arguments.extend(option("--without", without));
        }

        arguments.extend(option("--habit", self.habit.as_argument()));
        if self.stands {
            arguments.push("--stands".into());
        }
        if self.owns {
            arguments.push("--owns".into());
        }
        arguments
    }
}

fn option(name: &str, value: impl Into<OsString>) -> [OsString; 2] {
    [name.into(), value.into()]
}
