//! Tests the library without each safeguard. If no test fails, the safeguard is useless or
//! untested.

use std::fmt::{self, Write as _};
use std::path::Path;

use redlock::Protections;
use redlock_simulation::simulation;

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
    /// Runs the simulation without a safeguard. With the path of `redlock-chaos`, also runs the
    /// scenarios.
    pub fn try_out(safeguard: &'static str, seeds: u64, chaos: Option<&Path>) -> Option<Self> {
        let without = Protections::without(safeguard)?;

        let simulated = failing_seed(safeguard, without, seeds);
        let on_servers = chaos.and_then(|program| failing_scenario(safeguard, without, program));
        Some(Self { safeguard, simulated, on_servers })
    }

    pub fn is_killed(&self) -> bool {
        self.simulated.is_some() || self.on_servers.is_some()
    }
}

fn failing_seed(safeguard: &'static str, without: Protections, seeds: u64) -> Option<u64> {
    let known = simulation::known_seed(safeguard)?;

    let (seed, _) = known.violation().or_else(|| simulation::first_violation(without, seeds))?;
    Some(seed)
}

/// The first scenario that fails without a safeguard, and its duration in seconds.
fn failing_scenario(
    safeguard: &'static str,
    without: Protections,
    program: &Path,
) -> Option<(&'static str, f64)> {
    for scenario in scenarios::all().filter(|scenario| scenario.kills.contains(&safeguard)) {
        match scenario.play("process", program, without) {
            Ok(outcome) if outcome.finding.is_good() => {}
            Ok(outcome) => return Some((scenario.name, outcome.took.as_secs_f64())),
            // A scenario that cannot finish shows nothing about the safeguard.
            Err(error) => eprintln!("without {safeguard}: {} did not finish: {error}", scenario.name),
        }
    }
    None
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "without {}: ", self.safeguard)?;
        match self.simulated {
            Some(seed) => write!(f, "the simulation fails at seed {seed}")?,
            None => write!(f, "no failure in the simulation")?,
        }

        if let Some((name, seconds)) = self.on_servers {
            write!(f, "; {name} fails in {seconds:.1} s")?;
        }
        Ok(())
    }
}

pub fn to_markdown(mutants: &[Mutant]) -> String {
    let mut text = String::from("| without | simulation | failing scenario |\n|---|---|---|\n");
    for Mutant { safeguard, simulated, on_servers } in mutants {
        let simulated = if simulated.is_some() { "fails" } else { "-" };
        let on_servers = match on_servers {
            Some((name, _)) => format!("`{name}`"),
            None => "-".to_owned(),
        };

        // Writing to a string cannot fail.
        let _ = writeln!(text, "| `{safeguard}` | {simulated} | {on_servers} |");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_names_the_failing_seed() {
        let mutant = Mutant { safeguard: "quorum", simulated: Some(0), on_servers: None };
        assert_eq!(mutant.to_string(), "without quorum: the simulation fails at seed 0");
    }
}
