//! Judgements on lists in which each node has a roster of its own.

use super::{STRANGER, copy, members};
use crate::id::Incarnation;
use crate::protocol::safety::membership::*;
use crate::protocol::safety::tests::*;

pub(crate) const ABC: &str = "set 0 3 a b c";
/// A roster that lacks the client's third address.
pub(crate) const ABZ: &str = "set 0 3 a b z";

/// A client's nodes, with the addresses `a`, `b` and so on.
pub(crate) struct List {
    pub(crate) seen: Vec<ObservedNode>,
    pub(crate) copies: Vec<RosterCopy>,
    pub(crate) probed: Vec<Option<Marker>>,
    pub(crate) were_members: bool,
    history: ServerHistory,
}

impl List {
    /// Each node was probed, and stores these lines as the roster of our fleet.
    pub(crate) fn of(states: &[MemoryStatus], roster: &str) -> Self {
        Self {
            seen: observed(states),
            copies: vec![copy(roster); states.len()],
            probed: states.iter().map(|status| status.marker()).collect(),
            were_members: false,
            history: ServerHistory::default(),
        }
    }

    /// Two admitted members, and this node.
    pub(crate) fn with_third(third: MemoryStatus, roster: &str) -> Self {
        Self::of(&[admitted(1, OURS), admitted(2, OURS), third], roster)
    }

    pub(crate) fn entries(&self) -> Vec<Entry<'_>> {
        let entries = (0..self.seen.len()).map(|node| Entry {
            address: &"abcde"[node..=node],
            seen: self.seen[node],
            copy: &self.copies[node],
            history: &self.history,
            probed: self.probed[node],
            was_member: self.were_members,
        });
        entries.collect()
    }

    fn judge(&self) -> Judgement {
        judge(OURS, None, &self.entries(), &Protections::default())
    }

    /// The members in the roster that the client spreads.
    fn spread(&self) -> Option<Members> {
        roster_to_spread(&self.entries(), &self.judge())?.set(0).cloned()
    }
}

pub(crate) fn copy_in(fleet: u64, lines: &str) -> RosterCopy {
    RosterCopy::of(Some(format!("1 {fleet:x}\n{lines}").as_bytes()))
}

#[test]
fn only_an_incomplete_roster_of_a_known_format_is_overwritten() {
    let known = copy(ABC);
    for (stored, is_overwritten) in [
        (copy(ABC), false),
        (copy(ABZ), true),
        (RosterCopy::of(Some(b"damaged")), true),
        (RosterCopy::of(Some(b"2 later format")), false),
        (RosterCopy::Unread, false),
    ] {
        assert_eq!(stored.lacks(known.roster().unwrap()), is_overwritten, "{stored:?}");
    }
}

#[test]
fn roster_of_another_fleet_excludes_no_server() {
    assert!(!copy_in(FOREIGN.fleet, "outside 0").is_outside(OURS.fleet, 0));
}

#[test]
fn only_an_open_change_of_our_own_set_puts_the_added_server_outside() {
    let settled = NodeSetConfig { nodes: 4, quorum: 3, ..NEXT };
    let open = settled.at(Stage::Open { nodes: 3, quorum: 2 });
    let later = NodeSetConfig { epoch: 2, nodes: 5, ..settled }.at(Stage::Open { nodes: 4, quorum: 3 });

    for (case, config, fleet, is_outside) in [
        ("open change", open, OURS.fleet, true),
        ("settled change", settled, OURS.fleet, false),
        ("change of a later set", later, OURS.fleet, false),
        ("roster of another fleet", open, FOREIGN.fleet, false),
    ] {
        let mut list = List::of(&[1, 2, 3, 4].map(|server| admitted(server, config)), ABC);
        list.copies[3] = copy_in(fleet, "set 0 3 a b c\nset 1 4 a b c d");
        assert_eq!(list.entries()[3].is_outside(OURS.fleet, 0), is_outside, "{case}");
    }
}

#[test]
fn mixed_list_writes_no_marker() {
    let judgement = List::with_third(admitted(3, FOREIGN), ABZ).judge();
    assert_eq!(judgement.mixed, Some(2));
    assert_eq!(judgement.agreed.marks, None);
}

#[test]
fn emptied_node_ends_a_mixed_list_but_an_outage_does_not() {
    for (status, mixed) in [(EMPTY, None), (AWAY, Some(2))] {
        let mut list = List::with_third(status, ABZ);
        list.probed[2] = Some(marker(3, FOREIGN));
        assert_eq!(list.judge().mixed, mixed);
    }
}

#[test]
fn stray_member_is_no_witness_for_a_floor() {
    assert_eq!(List::with_third(admitted(3, FOREIGN), ABC).judge().seen[2], UNREACHABLE);
}

#[test]
fn unreachable_node_is_not_excluded() {
    let mut list = List::with_third(AWAY, ABC);
    list.probed[2] = Some(marker(3, FOREIGN));
    assert_eq!(list.judge().exclusions[2], None);

    let roster = RosterCheck { ours: OURS, members: Some(members("abz")), is_missing: false };
    assert!(!roster.excludes(&list.entries()[2], &Protections::default()));
}

#[test]
fn markers_wait_only_for_a_roster_that_is_needed_and_may_exist() {
    use RosterCopy::{NotKept, Unread};
    for (third, copies, waits) in [
        (EMPTY, [Unread, Unread, NotKept], true),
        (EMPTY, [Unread, NotKept, Unread], false),
        (EMPTY, [Unread, Unread, copy(ABC)], false),
        (admitted(3, OURS), [Unread, Unread, Unread], false),
    ] {
        let list = List { copies: copies.into(), ..List::with_third(third, "") };
        assert_eq!(list.judge().agreed.marks.is_none(), waits, "{:?}", list.copies);
    }
}

#[test]
fn roster_applies_while_all_nodes_are_in_quarantine() {
    let list = List::of(&[1, 2, 3].map(|server| quarantined(server, OURS)), ABZ);
    assert_eq!(list.judge().actions, [Action::Wait, Action::Wait, STRANGER]);
}

#[test]
fn provisional_node_votes_anywhere_but_is_confirmed_only_at_a_listed_address() {
    for (roster, action) in [(ABC, Action::Confirm), (ABZ, Action::Rest)] {
        let judgement = List::with_third(provisional(3, OURS), roster).judge();
        assert_eq!(judgement.actions[2], action);
        assert_eq!(judgement.exclusions[2], None);
    }
}

#[test]
fn returned_server_with_another_max_ttl_gets_no_quarantine_of_ours() {
    let mut list = List::with_third(admitted(3, LONGER), ABC);
    list.history.observe(Incarnation::new(3));
    list.history.observe(Incarnation::new(4));
    assert_eq!(list.judge().actions[2], Action::Wait);
}

#[test]
fn only_distinct_guarded_servers_rule_out_a_quorum_of_the_other_fleet() {
    for (third, unites) in [(admitted(3, OURS), true), (admitted(2, OURS), false), (UNGUARDED, false)] {
        let list = List::of(&[admitted(1, FOREIGN), admitted(2, OURS), third], ABC);
        assert_eq!(may_unite(0, &OURS, &list.entries()), unites, "{third:?}");
    }
}

#[test]
fn uniting_fleets_needs_the_replies_of_a_quorum() {
    let list = List::of(&[admitted(1, FOREIGN), admitted(2, OURS), admitted(3, OURS), AWAY], "");
    for (quorum, unites) in [(3, true), (4, false)] {
        assert_eq!(may_unite(0, &NodeSetConfig { nodes: 4, quorum, ..OURS }, &list.entries()), unites);
    }
}

#[test]
fn uniting_fleets_awaits_the_probes_of_admitted_nodes_only() {
    for (third, unites) in [(admitted(3, OURS), false), (quarantined(3, OURS), true)] {
        let mut list = List::of(&[admitted(1, FOREIGN), admitted(2, OURS), third], ABC);
        list.probed[2] = None;
        assert_eq!(may_unite(0, &OURS, &list.entries()), unites);
    }
}

#[test]
fn overwritten_roster_is_restored_only_from_a_probed_member_with_our_list() {
    for (node, stored, is_probed, is_restored) in [
        (0, copy_in(FOREIGN.fleet, ABC), true, true),
        (0, copy_in(FOREIGN.fleet, ABC), false, false),
        (2, copy_in(FOREIGN.fleet, ABC), true, false),
        (0, copy_in(FOREIGN.fleet, ABZ), true, false),
        (0, RosterCopy::NotKept, true, false),
    ] {
        let mut list = List::with_third(EMPTY, "");
        list.copies[node] = stored;
        if !is_probed {
            list.probed[node] = None;
        }
        assert_eq!(list.spread(), is_restored.then(|| members("abc")), "{:?}", list.copies);
    }
}

#[test]
fn roster_of_another_founder_adds_nothing_to_an_existing_one() {
    let mut list = List::with_third(EMPTY, ABZ);
    list.copies[0] = copy_in(FOREIGN.fleet, ABC);
    assert_eq!(list.spread(), Some(members("abz")));
}

#[test]
fn excluded_server_gets_no_alias() {
    assert_eq!(List::with_third(admitted(3, LARGER), ABZ).spread(), Some(members("abz")));
}

#[test]
fn set_is_overfull_only_with_too_many_distinct_members() {
    let two_of_three = "set 0 2 a b c";
    let list = List::with_third(admitted(3, OURS), two_of_three);
    assert_eq!(overfull_set(OURS.fleet, &list.entries()), Some((0, vec!["a", "b", "c"])));

    for (third, roster) in [
        (admitted(2, OURS), two_of_three),
        (admitted(3, FOREIGN), two_of_three),
        (admitted(3, NEXT), two_of_three),
        (quarantined(3, OURS), two_of_three),
        (admitted(3, OURS), "set 0 2 a b"),
        (admitted(3, OURS), "set 0 2 a b c\noutside 0"),
    ] {
        assert_eq!(
            overfull_set(OURS.fleet, &List::with_third(third, roster).entries()),
            None,
            "{third:?} {roster}"
        );
    }
}

#[test]
fn plan_of_our_fleet_is_pending_until_any_node_has_its_set() {
    for (fleet, others, is_pending) in
        [(OURS.fleet, ABC, true), (FOREIGN.fleet, ABC, false), (OURS.fleet, "set 1 2 a b", false)]
    {
        let mut list = List::with_third(admitted(3, OURS), others);
        list.copies[2] = copy_in(fleet, "plan 1 2 a b");
        assert_eq!(pending_plan(OURS.fleet, &list.entries()).is_some(), is_pending, "{fleet} {others}");
    }
}

#[test]
fn unlisted_server_is_excluded_for_its_own_mismatch_first() {
    let judgement = List::with_third(quarantined(3, NEXT), ABZ).judge();
    assert_eq!(judgement.exclusions[2], Some(ConfigMismatch::LaterNodeSet { theirs: 1, ours: 0 }));
}

#[test]
fn empty_node_hides_no_later_member() {
    let states = [EMPTY, admitted(2, OURS), admitted(3, OURS)];
    assert!(overfull_set(OURS.fleet, &List::of(&states, "set 0 1 b c").entries()).is_some());

    let overwritten = List { copies: vec![copy_in(FOREIGN.fleet, ABC); 3], ..List::of(&states, "") };
    assert_eq!(overwritten.spread(), Some(members("abc")));
}
