//! Tests the library without each safeguard. If no test fails, the safeguard is useless or untested.

use std::fmt::{self, Write as _};
use std::path::Path;

use redlock::Protections;
use redlock_simulation::{ON_REAL_SERVERS, simulation};

use crate::scenarios;

/// The results without one safeguard. `None` means that no test failed.
#[derive(Debug)]
pub struct Mutant {
    /// The name in [`Protections`].
    pub safeguard: &'static str,
    /// A seed of the simulation that fails without it.
    pub simulated: Option<u64>,
    /// The scenario that failed on real servers, and its duration in seconds.
    pub on_servers: Option<(&'static str, f64)>,
}

impl Mutant {
    /// Runs the simulation without a safeguard. With the path of `redlock-chaos`, also runs the scenarios.
    pub fn try_out(safeguard: &'static str, seeds: u64, chaos: Option<&Path>) -> Option<Self> {
        let without = Protections::without(safeguard)?;
        let simulated = if ON_REAL_SERVERS.contains(&safeguard) {
            None
        } else {
            let found = simulation::known_violation(safeguard)
                .or_else(|| simulation::first_violation(without, seeds));
            found.map(|(seed, _)| seed)
        };
        let on_servers = chaos.and_then(|program| {
            let mut killers = scenarios::all().filter(|scenario| scenario.kills.contains(&safeguard));
            killers.find_map(|scenario| {
                let outcome = scenario.play("process", program, without).ok()?;
                (!outcome.finding.is_good()).then_some((scenario.name, outcome.took.as_secs_f64()))
            })
        });
        Some(Self { safeguard, simulated, on_servers })
    }

    pub fn is_killed(&self) -> bool {
        self.simulated.is_some() || self.on_servers.is_some()
    }
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "without {}: ", self.safeguard)?;
        match self.simulated {
            Some(seeds) => write!(f, "the simulation fails at seed {}", seeds - 1)?,
            None => write!(f, "no failure in the simulation")?,
        }
        self.on_servers.map_or(Ok(()), |(name, seconds)| write!(f, "; {name} fails in {seconds:.1} s"))
    }
}

pub fn to_markdown(mutants: &[Mutant]) -> String {
    let mut text = String::from("| without | simulation | failing scenario |\n|---|---|---|\n");
    for Mutant { safeguard, simulated, on_servers } in mutants {
        let simulated = if simulated.is_some() { "fails" } else { "-" };
        let on_servers = on_servers.map_or_else(|| "-".to_owned(), |(name, _)| format!("`{name}`"));
        // Writing to a string cannot fail.
        let _ = writeln!(text, "| `{safeguard}` | {simulated} | {on_servers} |");
    }
    text
}
