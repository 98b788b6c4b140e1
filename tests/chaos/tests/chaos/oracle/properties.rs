//! Random histories of a correct lock always pass, and always fail with an additional holder.

use proptest::prelude::*;
use redlock_chaos::history::ClientEvent;
use redlock_chaos::oracle::Rule;

use super::forge::Forge;

const NAMES: usize = 2;
const CLIENTS_OF_A_NAME: usize = 3;
/// The client that becomes the additional holder.
const INTRUDER: usize = NAMES * CLIENTS_OF_A_NAME;
const TTL: u64 = 100;

/// The end of a hold.
#[derive(Debug, Clone, Copy)]
enum End {
    Released,
    /// The lock expires. A paused client is notified late.
    Expires {
        stopped: bool,
    },
    /// The nodes lose the lock, and the client is notified after a delay.
    Vanishes {
        late: u64,
    },
    Killed,
}

#[derive(Debug, Clone, Copy)]
struct Turn {
    name: usize,
    client: usize,
    /// The time for which the lock was free before this turn.
    gap: u64,
    /// The number of validity checks, each with a renewal.
    looks: u64,
    /// The time between two checks.
    pace: u64,
    end: End,
}

/// An interval in which a lock is held or still valid.
#[derive(Debug, Clone, Copy)]
struct Taken {
    name: usize,
    from: u64,
    to: u64,
}

fn turn() -> impl Strategy<Value = Turn> {
    let end = prop_oneof![
        Just(End::Released),
        any::<bool>().prop_map(|stopped| End::Expires { stopped }),
        (0..50u64).prop_map(|late| End::Vanishes { late }),
        Just(End::Killed),
    ];
    (0..NAMES, 0..CLIENTS_OF_A_NAME, 0..30u64, 0..6u64, 1..60u64, end)
        .prop_map(|(name, client, gap, looks, pace, end)| Turn { name, client, gap, looks, pace, end })
}

/// Returns the history of a correct lock for these turns, and the intervals in which it is held.
fn play(turns: &[Turn]) -> (Forge, Vec<Taken>) {
    let mut forge = Forge::new(INTRUDER + 1);
    let (mut free, mut busy) = ([1; NAMES], [1; INTRUDER]);
    let mut taken = Vec::new();
    for (hold, turn) in (0..).zip(turns) {
        let client = turn.name * CLIENTS_OF_A_NAME + turn.client;
        let name = format!("name-{}", turn.name);
        // The client may still be paused when the lock becomes free.
        let from = free[turn.name].max(busy[client]) + turn.gap;
        forge.acquires_name(&name, from, client, hold, 10 + hold, from + TTL);
        for at in (1..=turn.looks).map(|look| from + look * turn.pace) {
            forge.holds(at, client, hold, at + TTL);
        }
        let last = from + turn.looks * turn.pace;
        let valid_until = last + TTL;
        let (until, next, busy_until) = match turn.end {
            End::Released => {
                forge.releases(last, client, hold);
                (last, last + 1, last + 1)
            }
            End::Expires { stopped: false } => {
                forge.loses(valid_until - 1, client, hold, "Expired", valid_until);
                forge.releases(valid_until, client, hold);
                (valid_until - 1, valid_until - 1, valid_until + 1)
            }
            End::Expires { stopped: true } => {
                let resumed = valid_until + 3 * TTL;
                forge.is_starved(last + 1, resumed, client);
                forge.loses(resumed, client, hold, "Expired", valid_until);
                forge.releases(resumed, client, hold);
                (valid_until - 1, valid_until - 1, resumed + 1)
            }
            End::Vanishes { late } => {
                forge.loses(last + 1 + late, client, hold, "Missing", valid_until);
                forge.releases(last + 1 + late, client, hold);
                (last, last + 1, last + 2 + late)
            }
            End::Killed => {
                forge.starts(last + 1, client);
                (valid_until - 1, valid_until - 1, last + 2)
            }
        };
        free[turn.name] = next;
        busy[client] = busy_until;
        taken.push(Taken { name: turn.name, from, to: until });
    }
    (forge, taken)
}

proptest! {
    #[test]
    fn correct_lock_always_passes(turns in prop::collection::vec(turn(), 0..40)) {
        let verdict = play(&turns).0.verdict();
        prop_assert!(verdict.is_good(), "{verdict:#?}");
        prop_assert_eq!(verdict.figures.acquired, turns.len());
    }

    #[test]
    fn one_holder_too_many_is_always_found(
        turns in prop::collection::vec(turn(), 1..40),
        which in any::<prop::sample::Index>(),
        when in 0.0..1.0f64,
    ) {
        let (mut forge, taken) = play(&turns);
        let taken: Vec<_> = taken.into_iter().filter(|taken| taken.from < taken.to).collect();
        prop_assume!(!taken.is_empty());
        let taken = which.get(&taken);
        let at = taken.from + ((taken.to - taken.from) as f64 * when) as u64;
        forge.acquires_name(&format!("name-{}", taken.name), at, INTRUDER, 0, 5000, at + TTL);
        forge.client(at, INTRUDER, ClientEvent::Releases { hold: 0 });
        let violations = forge.verdict().violations;
        let found = violations
            .iter()
            .any(|one| one.rule == Rule::MutualExclusion && one.holds.contains(&(INTRUDER, 0)));
        prop_assert!(found, "at {at} in {taken:?}: {violations:#?}");
    }
}
