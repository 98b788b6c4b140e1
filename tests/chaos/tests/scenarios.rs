//! Every scenario passes with all safeguards, and fails without each safeguard that it tests.
//!
//! The tests are generated from the list of scenarios, so a new scenario needs no entry here.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::thread;

use clap::Parser;
use libtest_mimic::{Arguments, Trial};
use redlock::Protections;
use redlock_chaos::scenarios::{self, Finding, Scenario, Unplayed};
use redlock_simulation::simulation;

redlock_testkit::prepare_environment!();

const TWO_HOLDERS: &str = "two clients believe that they hold the lock";

/// The safeguards that have neither a scenario in the first tier nor a seed, each with its scenario
/// and the harm that it prevents. `stores::topology`, `stores::connecting::moves` and
/// `simulation::guarded_nodes::max_ttl` show that they work.
const WITHOUT_SEED: [(&str, &str, &str); 3] = [
    ("settle_everywhere", "moved-slot", "a request is taken for settled"),
    ("moved_name", "name-moves", TWO_HOLDERS),
    ("max_ttl_lowered", "short-quarantine", TWO_HOLDERS),
];

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    arguments: Arguments,
    /// The built-in harness takes several filters, and `cargo test` passes them to every binary.
    further_filters: Vec<String>,
}

fn main() -> ExitCode {
    let mut tests = vec![
        test("every_safeguard_has_a_scenario", every_safeguard_has_a_scenario),
        test("seeds_cover_the_safeguards_of_the_second_tier", seeds_cover_the_safeguards_of_the_second_tier),
        test("safeguards_without_a_seed_are_missed", safeguards_without_a_seed_are_missed),
        test("foreign_servers_are_refused", foreign_servers_are_refused),
    ];
    tests.extend(scenarios::all().flat_map(tests_of));
    tests.extend(tests_of_seeds());

    let Options { mut arguments, further_filters: mut filters } = Options::parse();
    filters.extend(arguments.filter.take());
    let matches =
        |name: &str, filter: &str| if arguments.exact { name == filter } else { name.contains(filter) };
    tests.retain(|test| filters.is_empty() || filters.iter().any(|filter| matches(test.name(), filter)));

    // Unlike the built-in harness, this one does not read the variable.
    let threads = std::env::var("RUST_TEST_THREADS").ok().and_then(|number| number.parse().ok());
    arguments.test_threads = arguments.test_threads.or(threads);

    libtest_mimic::run(&arguments, tests).exit_code()
}

/// A test that runs in a process of its own.
///
/// A client retries its releases until its locks expire, which takes minutes in many scenarios. In
/// one process, the clients of finished tests would use up a low limit of open files.
fn test(name: &str, body: impl FnOnce() + Send + 'static) -> Trial {
    let name = format!("scenarios::{name}");
    // `isolated` finds the test by the name of its thread.
    let thread = thread::Builder::new().name(name.clone());

    Trial::test(name, || {
        let running = thread.spawn(|| redlock_testkit::isolated(body))?;
        running.join().map_err(|_| "the test panicked".into())
    })
}

fn tests_of(scenario: &'static Scenario) -> Vec<Trial> {
    let module = scenario.name.replace('-', "_");
    let in_its_tier = |test: Trial| test.with_ignored_flag(scenario.needs_real_time);

    let with_all = test(&format!("{module}::with_all_safeguards"), || passes(scenario, "process"));
    let mut tests = vec![in_its_tier(with_all)];

    for switch in scenario.kills {
        let without = test(&format!("{module}::without::{switch}"), || fails_without(scenario, switch));
        tests.push(in_its_tier(without));
    }

    if scenario.suits_containers {
        let in_containers = test(&format!("{module}::in_containers"), || passes(scenario, "docker"));
        tests.push(in_containers.with_ignored_flag(true));
    }
    tests
}

/// In the first tier, these seeds stand in for the scenarios that need real time. The simulation's
/// `seeds::mutants` shows that each fails without its safeguard.
fn tests_of_seeds() -> impl Iterator<Item = Trial> {
    let known_seeds = safeguards_of_the_second_tier().filter_map(simulation::known_seed);
    let seeds: BTreeSet<_> = known_seeds.map(|known| known.seed).collect();

    seeds.into_iter().map(|seed| {
        test(&format!("seeds_pass_with_all_safeguards::seed_{seed}"), move || {
            assert_eq!(simulation::run(seed, Protections::default()).outcome.complaint(), None);
        })
    })
}

fn named(name: &str) -> &'static Scenario {
    scenarios::all().find(|scenario| scenario.name == name).unwrap_or_else(|| panic!("no scenario {name}"))
}

/// Runs a scenario on a fleet of this kind.
fn play(scenario: &Scenario, fleet: &str, protections: Protections) -> Finding {
    let program = Path::new(env!("CARGO_BIN_EXE_redlock-chaos"));
    let outcome = scenario
        .play(fleet, program, protections)
        .unwrap_or_else(|error| panic!("{}: {error}", scenario.name));

    println!("{} ({fleet}): {:?} in {:.1?}", scenario.name, outcome.finding, outcome.took);
    outcome.finding
}

fn passes(scenario: &Scenario, fleet: &str) {
    assert_eq!(play(scenario, fleet, Protections::default()), Finding::Good);
}

fn fails_without(scenario: &Scenario, switch: &str) {
    let finding = play(scenario, "process", Protections::without(switch).unwrap());

    assert!(!finding.is_good(), "{switch} is off, and {} does not show it", scenario.name);
}

fn every_safeguard_has_a_scenario() {
    let killed: BTreeSet<_> = scenarios::all().flat_map(|scenario| scenario.kills).collect();

    assert_eq!(killed, Protections::NAMES.iter().collect());
}

/// The safeguards that have no scenario in the first tier.
fn safeguards_of_the_second_tier() -> impl Iterator<Item = &'static str> {
    let first_tier = scenarios::all().filter(|scenario| !scenario.needs_real_time);
    let covered: BTreeSet<_> = first_tier.flat_map(|scenario| scenario.kills).collect();

    Protections::NAMES.iter().filter(move |name| !covered.contains(name)).copied()
}

fn seeds_cover_the_safeguards_of_the_second_tier() {
    let unseeded = safeguards_of_the_second_tier().filter(|name| simulation::known_seed(name).is_none());

    assert_eq!(Vec::from_iter(unseeded), WITHOUT_SEED.map(|(switch, ..)| switch), "see known_seeds.rs");
}

/// These scenarios need a quiet machine to pass, but not to fail.
fn safeguards_without_a_seed_are_missed() {
    for (switch, name, harm) in WITHOUT_SEED {
        let finding = play(named(name), "process", Protections::without(switch).unwrap());

        assert!(matches!(&finding, Finding::Bad(found) if found.starts_with(harm)), "{switch}: {finding:?}");
    }
}

fn foreign_servers_are_refused() {
    let refused = named("flush").play("redis://127.0.0.1:1", Path::new("none"), Protections::default());

    assert!(matches!(refused.unwrap_err().downcast_ref(), Some(Unplayed::Strangers)));
}
