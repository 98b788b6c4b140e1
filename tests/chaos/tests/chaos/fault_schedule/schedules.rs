//! Checks the limits of schedules with a simple, independent implementation.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::subsequence;
use redlock_chaos::fault::{FaultKind, Figures, Injection, Plan, Scope, Store, left_out, schedule};
use redlock_chaos::fleet::Servers;
use redlock_chaos::history::Target;
use redlock_testkit::network::Protocol;

use super::plan;

/// The length of a quarantine, including its margins.
fn quarantine(plan: &Plan) -> Duration {
    plan.max_ttl + margin(plan)
}

fn margin(plan: &Plan) -> Duration {
    plan.max_ttl / 5 + Duration::from_millis(500) + 3 * plan.store.granularity
}

fn quorum(plan: &Plan) -> usize {
    plan.nodes / 2 + 1
}

fn is_about(injection: &Injection, kinds: &[FaultKind]) -> bool {
    kinds.contains(&injection.kind)
}

const FORGETTING: [FaultKind; 7] = [
    FaultKind::Switchover,
    FaultKind::Kill,
    FaultKind::Amnesia,
    FaultKind::Power,
    FaultKind::Flush,
    FaultKind::Promote,
    FaultKind::Outage,
];
const HARMLESS: [FaultKind; 2] = [FaultKind::Replica, FaultKind::Backup];
const CLOCKS: [FaultKind; 2] = [FaultKind::Clock, FaultKind::Slew];
const OF_NODES: [FaultKind; 13] = [
    FaultKind::Switchover,
    FaultKind::Kill,
    FaultKind::Amnesia,
    FaultKind::Power,
    FaultKind::Pause,
    FaultKind::Flush,
    FaultKind::Promote,
    FaultKind::Outage,
    FaultKind::Replica,
    FaultKind::Backup,
    FaultKind::Full,
    FaultKind::Clock,
    FaultKind::Slew,
];
const OF_WAYS: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Delay, FaultKind::Reset, FaultKind::ReplyLost];
const OF_CLIENTS: [FaultKind; 2] = [FaultKind::ClientKill, FaultKind::ClientPause];

/// The most targets whose spans overlap at one time. A span includes both ends.
fn most(spans: &[(usize, Duration, Duration)]) -> usize {
    let at = |moment| {
        let over = spans.iter().filter(|&&(_, from, to)| from <= moment && moment <= to);
        over.map(|&(one, ..)| one).collect::<BTreeSet<_>>().len()
    };
    // The maximum is at the start of a span.
    spans.iter().map(|&(_, from, _)| at(from)).max().unwrap_or(0)
}

/// The nodes that do not vote because of a fault, and when.
fn away(plan: &Plan, injections: &[Injection]) -> Vec<(usize, Duration, Duration)> {
    let spans = injections.iter().filter_map(|injection| {
        let Target::Node(node) = injection.target else { return None };
        let after = match injection.kind {
            FaultKind::Reset => return None,
            _ if is_about(injection, &HARMLESS) => return None,
            _ if is_about(injection, &FORGETTING) && plan.store.servers == Servers::Nodes => quarantine(plan),
            _ if is_about(injection, &CLOCKS) => plan.max_ttl + quarantine(plan),
            _ if is_about(injection, &OF_NODES) && plan.store.servers == Servers::Members => {
                Duration::from_secs(2)
            }
            _ => Duration::ZERO,
        };
        Some((node, injection.after, injection.ends() + after))
    });
    spans.collect()
}

/// The total time without a quorum.
fn dark(plan: &Plan, injections: &[Injection]) -> Duration {
    let away = away(plan, injections);
    let mut moments: Vec<_> =
        away.iter().flat_map(|&(_, from, to)| [from, to]).filter(|&moment| moment < plan.length).collect();
    moments.extend([Duration::ZERO, plan.length]);
    moments.sort_unstable();
    let is_dark = |from: Duration, to: Duration| {
        let over = away.iter().filter(|span| span.1 <= from && to <= span.2).map(|span| span.0);
        over.collect::<BTreeSet<_>>().len() > plan.nodes - quorum(plan)
    };
    moments.windows(2).filter(|pair| is_dark(pair[0], pair[1])).map(|pair| pair[1] - pair[0]).sum()
}

/// Whether two faults affect the same node, client or proxy.
fn share(plan: &Plan, one: &Injection, other: &Injection) -> bool {
    let both = |kinds: &[FaultKind]| is_about(one, kinds) && is_about(other, kinds);
    if both(&OF_WAYS) {
        let taken = other.links(plan.clients, plan.nodes);
        return one.links(plan.clients, plan.nodes).iter().any(|link| taken.contains(link));
    }
    if one.kind.waits_for_step() || other.kind.waits_for_step() {
        return true;
    }
    (both(&OF_NODES) || both(&OF_CLIENTS)) && one.target == other.target
}

fn stores() -> impl Strategy<Value = Store> {
    let granularity = Duration::from_secs(1);
    prop_oneof![
        Just(Store::REDIS),
        Just(Store { servers: Servers::Nodes, protocol: Protocol::Bytes, granularity }),
        Just(Store { servers: Servers::Members, protocol: Protocol::Bytes, granularity }),
    ]
}

fn plans() -> impl Strategy<Value = Plan> {
    let kinds = subsequence(FaultKind::ALL.to_vec(), 0..=FaultKind::ALL.len());
    let millis = |range| (range, 1..5_u32);
    (any::<u64>(), kinds, (1..9_usize, stores()), 1..5_usize, 0..90_u64, millis(500..4_000_u64)).prop_map(
        |(seed, kinds, (nodes, store), clients, seconds, (ttl, times))| Plan {
            seed,
            kinds,
            nodes,
            store,
            clients,
            length: Duration::from_secs(seconds),
            ttl: Duration::from_millis(ttl),
            max_ttl: Duration::from_millis(ttl) * times,
            scope: Scope::Mixed,
            interval: Duration::from_millis(ttl / 2),
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn schedules_stay_within_the_guarantees(plan in plans()) {
        let injections = schedule(&plan);
        prop_assert_eq!(&injections, &schedule(&plan), "the same seed makes the same schedule");
        let of = |kinds: &[FaultKind]| injections.iter().filter(|injection| is_about(injection, kinds)).collect::<Vec<_>>();

        // The kinds, times and targets are within the plan.
        for (index, injection) in injections.iter().enumerate() {
            prop_assert_eq!(injection.id, index as u64);
            prop_assert!(plan.kinds.contains(&injection.kind));
            prop_assert!(injection.ends() < plan.length, "{:?}", injection);
            let (is_node, is_client) = match injection.target {
                Target::Node(node) => (node < plan.nodes, true),
                Target::Client(client) => (true, client < plan.clients),
                Target::Way { client, node } => (node < plan.nodes, client < plan.clients),
            };
            prop_assert!(is_node && is_client, "{:?}", injection);
        }
        prop_assert!(injections.is_sorted_by_key(|injection| injection.after));
        let is_understood = |injection: &Injection| plan.store.protocol == Protocol::Resp
            || !matches!(injection.figures, Figures::ReplyTo(Some(_)));
        prop_assert!(injections.iter().all(is_understood));

        // No target has two faults at once.
        for (index, one) in injections.iter().enumerate() {
            for other in injections[index + 1..].iter().take_while(|other| other.after <= one.ends()) {
                prop_assert!(!share(&plan, one, other), "{:?} {:?}", one, other);
            }
        }

        // Fewer than a quorum of clocks move in any window. A fault counts for each window that
        // ends within its span.
        let moved: Vec<_> = of(&CLOCKS).iter().map(|injection| match injection.target {
            Target::Node(node) => (node, injection.after, injection.ends() + quarantine(&plan)),
            _ => unreachable!("a clock is a node's"),
        }).collect();
        prop_assert!(most(&moved) < quorum(&plan));

        // At least one client is healthy.
        let cut_off: Vec<_> = of(&[FaultKind::ClientPause, FaultKind::Partition, FaultKind::Delay]).iter()
            .filter_map(|injection| match injection.target {
                Target::Client(client) => Some((client, injection.after, injection.ends())),
                _ => None,
            }).collect();
        prop_assert!(plan.clients == 1 || most(&cut_off) < plan.clients);

        // A quorum is available most of the time. The run may end soon after the last loss of the
        // quorum.
        let longest = 4 * quarantine(&plan);
        let dark = dark(&plan, &injections);
        prop_assert!(dark <= plan.length * 2 / 5 + longest, "{:?} of {:?}", dark, plan.length);

        // With wrong clocks, the other nodes know all tokens whenever one node has lost its data.
        if !moved.is_empty() && plan.store.servers == Servers::Nodes {
            let away = away(&plan, &injections);
            for injection in of(&FORGETTING) {
                let to = injection.ends() + quarantine(&plan);
                let meanwhile: Vec<_> = away.iter().filter(|span| span.1 <= to && injection.after <= span.2)
                    .map(|&(node, from, end)| (node, from.max(injection.after), end.min(to))).collect();
                prop_assert!(most(&meanwhile) < quorum(&plan), "{:?}", injection);
            }
        }
    }

    #[test]
    #[ignore = "second tier: needs much CPU time"]
    fn every_kind_is_injected_if_it_fits(mut plan in plans()) {
        let rounds = if plan.nodes < 3 { 150 } else { 40 };
        plan.length = (plan.max_ttl + 3 * plan.store.granularity) * rounds + Duration::from_secs(rounds.into());
        let injections = schedule(&plan);
        let mut left_out = left_out(&plan, &injections);
        // The clock of a single node never moves. With two nodes, neither clock moves while the
        // other node loses data.
        left_out.retain(|kind| plan.nodes > 1 || !CLOCKS.contains(kind));
        // An outage affects two nodes, and must leave a majority. With wrong clocks, that majority
        // must know all tokens.
        let moves_clocks = plan.nodes > 1 && plan.kinds.iter().any(|kind| CLOCKS.contains(kind));
        let least = if moves_clocks { 4 } else { 3 };
        left_out.retain(|kind| plan.nodes >= least || *kind != FaultKind::Outage);
        left_out.retain(|kind| plan.store.protocol == Protocol::Resp || !kind.waits_for_step());
        prop_assert_eq!(left_out, []);
    }
}

#[test]
fn short_ci_runs_include_every_kind() {
    const ONLY_PROCESSES: [FaultKind; 5] =
        [FaultKind::Power, FaultKind::Promote, FaultKind::Replica, FaultKind::Clock, FaultKind::Slew];
    let built_in =
        || FaultKind::ALL.into_iter().filter(|&kind| !kind.waits_for_step() && kind != FaultKind::Switchover);
    let in_containers = built_in().filter(|kind| !ONLY_PROCESSES.contains(kind)).collect();
    for (kinds, clients, seconds) in [(built_in().collect::<Vec<_>>(), 8, 30), (in_containers, 4, 20)] {
        for seed in 0..20 {
            let (length, max_ttl) = (Duration::from_secs(seconds), plan(0).ttl);
            let plan = Plan { kinds: kinds.clone(), clients, length, max_ttl, ..plan(seed) };
            assert_eq!(left_out(&plan, &schedule(&plan)), [], "{seconds} s, seed {seed}");
        }
    }
}

#[test]
fn a_default_run_has_splits_and_each_fault_at_a_step() {
    let names = "kill,pause,partition,client-kill,client-pause,stall,late-grant,late-release";
    let kinds: Vec<FaultKind> = names.split(',').map(|name| name.parse().unwrap()).collect();
    let ttl = plan(0).ttl;

    for seed in 0..50 {
        let plan = Plan { kinds: kinds.clone(), clients: 3, max_ttl: ttl, interval: ttl, ..plan(seed) };
        let injections = schedule(&plan);

        for kind in kinds.iter().filter(|kind| kind.waits_for_step()) {
            assert_eq!(injections.iter().filter(|one| one.kind == *kind).count(), 2, "{kind}, seed {seed}");
        }

        let splits: Vec<_> =
            injections.iter().filter(|one| matches!(one.figures, Figures::Reaches(_))).collect();
        assert!(splits.len() >= 2, "seed {seed}");
        for split in splits {
            let parts = injections.iter().filter(|part| part.after == split.after);
            let cut: Vec<_> = parts.flat_map(|part| part.links(3, 5)).collect();
            let reached = |client| (0..5).filter(|&node| !cut.contains(&(client, node))).collect::<Vec<_>>();
            let mut sides = [0, 1, 2].map(reached);
            sides.sort_by_key(Vec::len);
            assert_eq!((sides[0].len(), sides[1].len(), &sides[1]), (2, 3, &sides[2]));
            assert!(sides[0].iter().all(|node| !sides[1].contains(node)));
        }
    }
}

/// For each outage, the nodes that stay down and the node that restarts meanwhile.
fn outages(injections: &[Injection]) -> Vec<(Vec<&Injection>, &Injection)> {
    let is_restart = |injection: &&Injection| matches!(injection.figures, Figures::While(_));
    let of_kind = || injections.iter().filter(|injection| injection.kind == FaultKind::Outage);
    let beside = |restart: &Injection| {
        of_kind()
            .filter(|other| {
                !is_restart(other) && other.after < restart.after && restart.ends() < other.ends()
            })
            .collect()
    };
    of_kind().filter(is_restart).map(|restart| (beside(restart), restart)).collect()
}

#[test]
fn outage_restarts_a_node_beside_a_dead_minority() {
    for (kinds, nodes, expected) in [
        (vec![FaultKind::Outage], 3, 1),
        (vec![FaultKind::Outage, FaultKind::Kill, FaultKind::Backup], 5, 2),
        // The others must know all tokens.
        (FaultKind::ALL.to_vec(), 5, 1),
    ] {
        for seed in 0..10 {
            let plan = Plan {
                kinds: kinds.clone(),
                nodes,
                length: Duration::from_secs(30),
                max_ttl: plan(0).ttl,
                ..plan(seed)
            };

            let injections = schedule(&plan);
            let outages = outages(&injections);
            assert!(!outages.is_empty(), "{nodes} nodes, seed {seed}");
            for (down, restart) in outages {
                assert_eq!(down.len(), expected, "{restart:?}");
                assert!(down.iter().all(|one| one.target != restart.target));
                let left = down.iter().map(|one| one.ends() - restart.ends()).min().unwrap();
                assert!(
                    left > 2 * quarantine(&plan),
                    "{left:?} are too short to see whether locks are given"
                );
            }
        }
    }
}

#[test]
fn the_scope_sets_how_many_nodes_fail_together() {
    for seed in 0..10 {
        let kinds = vec![FaultKind::Kill, FaultKind::Amnesia, FaultKind::Pause];
        let minority = Plan { kinds, scope: Scope::Minority, ..plan(seed) };
        assert_eq!(most(&away(&minority, &schedule(&minority))), 2);
        let majority = Plan { scope: Scope::Majority, ..minority };
        let injections = schedule(&majority);
        assert_eq!(left_out(&majority, &injections), []);
        assert!(injections.chunk_by(|one, next| one.after == next.after).all(|together| together.len() == 3));
    }
}
