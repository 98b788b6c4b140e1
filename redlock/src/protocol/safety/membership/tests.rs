pub(super) mod lists;

use std::time::Duration;

use super::change::Role;
use super::change::tests::{plan, view};
use super::plan::{Proposal, is_decided};
use super::*;
use crate::id::{Incarnation, Marker, Stage};
use crate::protocol::{Quorum, Refusal};

const FLEET: u64 = 7;
const EMPTY: MemoryStatus = MemoryStatus::Unmarked(None);
const STRANGER: Action = Action::Foreign(ConfigMismatch::NotInRoster { ours: 0 });

fn config() -> NodeSetConfig {
    NodeSetConfig::new(FLEET, 0, 3, 2, Duration::from_secs(30))
}

fn marked(incarnation: u64, config: NodeSetConfig, floor: Option<u64>) -> MemoryStatus {
    MemoryStatus::Marked(Marker::new(Incarnation::new(incarnation), config, 0, floor))
}

fn admitted(incarnation: u64) -> MemoryStatus {
    marked(incarnation, config(), Some(1))
}

/// Each letter is an address.
fn members(letters: &str) -> Members {
    Members::of(letters.split_terminator("").skip(1))
}

fn copy(lines: &str) -> RosterCopy {
    RosterCopy::of(Some(format!("1 {FLEET}\n{lines}").as_bytes()))
}

fn judged(list: &str, states: [MemoryStatus; 3], copy: &RosterCopy) -> (Judgement, Option<Roster>) {
    judged_after(&ServerHistory::default(), list, states, copy)
}

/// `first` is the history of the first address.
fn judged_after(
    first: &ServerHistory,
    list: &str,
    states: [MemoryStatus; 3],
    copy: &RosterCopy,
) -> (Judgement, Option<Roster>) {
    let none = ServerHistory::default();
    let entry = |node: usize| Entry {
        address: &list[node..=node],
        seen: ObservedNode { status: states[node], counter_bound: Some(1) },
        copy,
        history: if node == 0 { first } else { &none },
        probed: None,
        was_member: false,
    };
    let list = [0, 1, 2].map(entry);
    let judgement = judge(config(), None, &list, &Protections::default());
    let roster = roster_to_spread(&list, &judgement);
    (judgement, roster)
}

#[test]
fn edited_address_gets_no_marker() {
    for state in [EMPTY, marked(3, config(), None), MemoryStatus::Unmarked(Some(config()))] {
        let (judgement, roster) = judged("abd", [admitted(1), admitted(2), state], &copy("set 0 3 a b c"));
        assert_eq!(judgement.actions, [Action::Rest, Action::Rest, STRANGER]);
        assert_eq!(judgement.seen[2], UNREACHABLE);
        assert!(!roster.unwrap().set(0).unwrap().has("d"));
    }
}

#[test]
fn member_returns_beside_edited_address() {
    let (judgement, _) = judged("abd", [EMPTY, admitted(2), EMPTY], &copy("set 0 3 a b c"));
    assert_eq!(judgement.actions, [Action::Quarantine(config()), Action::Rest, STRANGER]);
}

#[test]
fn server_outside_the_set_is_excluded() {
    let states = [1, 2, 3].map(admitted);
    let (judgement, roster) = judged("xyz", states, &copy("set 0 3 a b c\noutside 0"));
    assert_eq!((judgement.actions, roster), (vec![STRANGER; 3], None));
    assert_eq!(judged("abc", states, &copy("set 0 3 a b c\noutside 1")).0.actions, [Action::Rest; 3]);
}

#[test]
fn added_server_that_was_emptied_stays_outside_the_old_set() {
    let stage = Stage::Open { nodes: 3, quorum: 2 };
    let open = NodeSetConfig { epoch: 1, nodes: 4, quorum: 3, stage, ..config() };
    let states = [1, 2, 3].map(|incarnation| marked(incarnation, open, Some(1)));
    let exclusions = |list, roster| judged(list, states, &copy(roster)).0.exclusions;

    let roster = "set 0 3 a b c\nset 1 4 a b c d";
    assert_eq!(exclusions("abd", roster), [None, None, Some(ConfigMismatch::NotInRoster { ours: 0 })]);
    assert_eq!(exclusions("abc", roster), [None; 3]);

    // Either address may be another name of a member.
    assert_eq!(exclusions("abd", "set 0 3 a b c\nset 1 4 a b c d e"), [None; 3]);
}

#[test]
fn unknown_spelling_is_exempt() {
    for stored in
        [copy("set 0 3 x y z"), copy("set 1 3 a b x"), RosterCopy::of(Some(b"")), RosterCopy::NotKept]
    {
        let (judgement, _) = judged("abd", [admitted(1), admitted(2), EMPTY], &stored);
        assert_eq!(judgement.actions[2], Action::Quarantine(config()), "{stored:?}");
    }
}

#[test]
fn unread_roster_delays_markers() {
    let (judgement, roster) = judged("abd", [admitted(1), admitted(2), EMPTY], &RosterCopy::Unread);
    assert_eq!((judgement.actions[2], roster), (Action::Wait, None));
}

#[test]
fn alias_is_added_only_for_distinct_admitted_members() {
    let learns = |third| {
        let (_, roster) = judged("abd", [admitted(1), admitted(2), third], &copy("set 0 3 a b c"));
        roster.is_some_and(|roster| roster.set(0).unwrap().has("d"))
    };
    assert!(learns(admitted(3)));
    let foreign = marked(3, NodeSetConfig { fleet: 9, ..config() }, Some(1));
    assert!(![admitted(2), MemoryStatus::Unknown, foreign].into_iter().any(learns));
}

#[test]
fn founder_starts_the_roster() {
    let (_, roster) = judged("abc", [EMPTY, EMPTY, MemoryStatus::Unknown], &RosterCopy::of(Some(b"")));
    assert_eq!(roster.unwrap().set(0), Some(&members("abc")));
}

#[test]
fn returned_server_is_quarantined() {
    let mut history = ServerHistory::default();
    [1, 9, 1].into_iter().for_each(|server| history.observe(Incarnation::new(server)));
    let stored = copy("set 0 3 a b c");
    let (judgement, _) = judged_after(&history, "abc", [1, 2, 3].map(admitted), &stored);
    assert_eq!(judgement.actions[0], Action::Quarantine(config()));
    assert_eq!(
        (judgement.exclusions[0], judgement.seen[0]),
        (Some(ConfigMismatch::ReturnedServer), UNREACHABLE)
    );
    let (judgement, _) = judged_after(&history, "abc", [9, 2, 3].map(admitted), &stored);
    assert_eq!(judgement.actions[0], Action::Rest);
}

fn validate(old: &str, new: &str, states: [MemoryStatus; 3], stored: &str) -> Result<(), Refusal> {
    let changed = match new.strip_prefix(old) {
        Some(_) => (3, Role::Joins),
        None => (old.find(|address| !new.contains(address)).unwrap(), Role::Leaves),
    };
    let list = if changed.1 == Role::Joins { new } else { old };
    let plan = plan(list.len(), changed);
    let mut view = view(&plan, &[&states[..], &[EMPTY]].concat()[..list.len()]);
    for node in &mut view.nodes {
        (node.address, node.copy) = (&list[node.index..=node.index], copy(stored));
    }
    Proposal::new(&view)?.validate()
}

#[test]
fn other_plan_or_list_is_refused() {
    let states = [1, 2, 3].map(admitted);
    assert_eq!(validate("abc", "ab", states, "set 0 3 a b c\nplan 1 2 a b"), Ok(()));
    assert_eq!(validate("abc", "ac", states, "plan 1 2 a b"), Err(Refusal::OtherPlan(members("ab"))));
    let opened = Err(Refusal::OtherChange(Some(members("abcd"))));
    assert_eq!(validate("abc", "abce", states, "set 1 4 a b c d"), opened);
    assert_eq!(validate("abc", "ab", states, "set 1 4 a b c d"), opened);
    assert_eq!(
        validate("abc", "ab", states, "set 1 2 a b\nplan 1 2 a c"),
        Ok(()),
        "the loser's plan is ignored"
    );
}

#[test]
fn markers_refuse_other_size_without_roster() {
    let open = NodeSetConfig::new(FLEET, 1, 4, 3, config().max_ttl).at(Stage::Open { nodes: 3, quorum: 2 });
    let states = [marked(1, open, Some(1)), admitted(2), admitted(3)];
    assert_eq!(validate("abc", "ab", states, ""), Err(Refusal::OtherChange(None)));
    assert_eq!(validate("abc", "abcd", states, ""), Ok(()));
}

#[test]
fn edited_old_list_is_refused() {
    let with = |third| validate("abx", "abxe", [admitted(1), admitted(2), third], "set 0 3 a b c");
    assert_eq!(with(admitted(3)), Ok(()));
    for third in [EMPTY, MemoryStatus::Unknown] {
        assert_eq!(with(third), Err(Refusal::OtherList(Some(members("abc")))));
    }
}

#[test]
fn gone_nodes_make_no_quorum() {
    let of = |nodes| Quorum::majority(nodes).unwrap();
    assert!(is_decided(of(3), 2, 0) && is_decided(of(2), 1, 1) && is_decided(of(5), 2, 3));
    assert!(!is_decided(of(3), 1, 1) && !is_decided(of(5), 2, 2) && !is_decided(of(1), 0, 1));
}

#[test]
fn second_fleet_loses_a_tie_with_a_later_set() {
    let current = NodeSetConfig { epoch: 2, ..config() };
    let founded = NodeSetConfig { fleet: 0, nodes: 1, quorum: 1, ..config() };
    let states = [marked(1, founded, Some(1)), marked(2, current, Some(1)), marked(3, current, None)];
    let seen = states.map(|status| ObservedNode { status, counter_bound: None });
    let actions =
        restart::actions(&seen, restart::agree(current, &seen, NodeSets::Compared), NodeSets::Compared);
    let second_fleet = Action::Foreign(ConfigMismatch::SecondFleet { fleet: 0, theirs: 0 });
    assert_eq!(actions, [second_fleet, Action::Rest, Action::Wait]);
}
