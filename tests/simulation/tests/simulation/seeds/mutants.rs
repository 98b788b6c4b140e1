//! Switches each safeguard off, and requires that its known seed fails.

use redlock_simulation::simulation::{KNOWN_SEEDS, run_with_forced_init, seeds_with};

/// On a busy machine, all seeds together would exceed the time limit of one test.
const SHARDS: usize = 4;

fn seeds_fail_without_their_safeguard(shard: usize) {
    let mut outdated = Vec::new();
    for known in KNOWN_SEEDS.iter().skip(shard).step_by(SHARDS) {
        let safeguard = known.safeguard;
        match known.violation() {
            Some((seed, _)) if seed == known.seed => {}
            Some((seed, what)) => {
                outdated.push(format!("{safeguard}: write {seed}, which fails with: {what}"))
            }
            None => outdated.push(format!("{safeguard}: no seed fails without it")),
        }
    }

    assert!(outdated.is_empty(), "known_seeds.rs is outdated:\n{}", outdated.join("\n"));
}

#[test]
fn shard_1() {
    seeds_fail_without_their_safeguard(0);
}

#[test]
fn shard_2() {
    seeds_fail_without_their_safeguard(1);
}

#[test]
fn shard_3() {
    seeds_fail_without_their_safeguard(2);
}

#[test]
fn shard_4() {
    seeds_fail_without_their_safeguard(3);
}

/// The switch for the refusal of `init` is `--force`.
#[test]
fn forced_init_gives_two_holders() {
    let overlaps = |&seed: &u64| {
        run_with_forced_init(seed).outcome.violations.iter().any(|found| found.invariant == "exclusion")
    };
    let mut seeds = [34124].into_iter().chain(seeds_with("identity", &["InitCommand"]).take(600));
    println!("forced init @ {}", seeds.find(overlaps).expect("init ignores locks, and nothing happens"));
}
