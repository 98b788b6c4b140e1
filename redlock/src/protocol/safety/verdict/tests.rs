mod longer_quarantines;
mod records;

use std::time::Duration;

use super::*;
use crate::id::{Marker, Stage};
use crate::protections::Protections;
use crate::protocol::safety::restart::{Action, DEFAULT_MAX_TTL};
use crate::protocol::{DriftFactor, Quorum};

const MEMBER: Membership = Membership::Member { wait: Duration::ZERO, token_floor: 0 };
const SECOND: u64 = 1_000_000;
const OURS: &str = "set 0 3 a b c";
const THEIRS: &str = "set 0 3 x y z";

fn config(fleet: u64) -> NodeSetConfig {
    NodeSetConfig::new(fleet, 0, 3, 2, DEFAULT_MAX_TTL.get())
}

/// The marker that `init` has written at this second.
fn admitted(server: u64, fleet: u64, second: u64) -> Marker {
    Marker::new(Incarnation::new(server), config(fleet), second * SECOND, Some(0))
}

/// A client with the addresses `a`, `b` and `c`. All clocks agree.
struct Client {
    verdicts: Verdicts,
    seen: [ObservedNode; 3],
    second: u64,
}

impl Client {
    /// At second 100 it has probed this many nodes, which belong to fleet 1.
    fn after_probes(nodes: usize, roster: &str) -> Self {
        let quorum = Quorum::majority(3).unwrap();
        let guard =
            RestartGuard::new(9, 0, quorum, DEFAULT_MAX_TTL, DriftFactor::DEFAULT, Protections::default());
        let seen = [ObservedNode { status: MemoryStatus::Unknown, counter_bound: None }; 3];
        let mut client =
            Self { verdicts: Verdicts::new(guard, ["a", "b", "c"].into_iter(), true), seen, second: 100 };
        for node in 0..nodes {
            client.connect(node, admitted(node as u64, 1, 0), roster);
        }
        client
    }

    fn now(&self) -> Instant {
        Instant::from_nanos(self.second * SECOND * 1_000)
    }

    fn see(&mut self, node: usize, status: MemoryStatus) -> Effects {
        self.seen[node].status = status;
        self.verdicts.judge(&self.seen, self.now()).1
    }

    fn connect(&mut self, node: usize, marker: Marker, roster: &str) -> Effects {
        let roster = RosterCopy::of(Some(format!("1 {}\n{roster}", marker.node_set.fleet).as_bytes()));
        let (status, time) =
            ((MemoryStatus::Unknown, MemoryStatus::Marked(marker)), Some(self.second * SECOND));
        self.verdicts
            .record_probe(node, Probe { status, roster, counter_bound: time, sent: self.now(), time });
        self.seen[node].counter_bound = time;
        self.see(node, status.1)
    }

    /// The nodes that get a new marker now.
    fn quarantined(&mut self) -> Vec<usize> {
        let actions = self.verdicts.judge(&self.seen, self.now()).0.actions;
        (0..3).filter(|&node| matches!(actions[node], Action::Quarantine(_))).collect()
    }

    fn verdict_on(&self, node: usize, marker: Marker) -> Membership {
        self.verdicts.of(node, marker_id(MemoryStatus::Marked(marker)), self.now())
    }

    fn verdict(&self, node: usize) -> Membership {
        self.verdicts.of(node, marker_id(self.seen[node].status), self.now())
    }
}

#[test]
fn verdict_covers_only_the_probed_marker() {
    let mut client = Client::after_probes(2, OURS);
    assert_eq!(client.verdict(0), MEMBER);
    for other in [admitted(7, 1, 0), admitted(0, 2, 0)] {
        assert_eq!(client.verdict_on(0, other), Membership::Unjudged);
    }
    client.see(2, MemoryStatus::Marked(admitted(2, 1, 0)));
    assert_eq!(client.verdict(2), Membership::Unjudged, "its roster is unread");
    client.connect(2, admitted(2, 1, 0), "outside 0");
    assert_eq!(client.verdict(2), Membership::Excluded(ConfigMismatch::NotInRoster { ours: 0 }));
}

#[test]
fn each_reply_shows_whether_its_set_is_open() {
    let client = Client::after_probes(3, OURS);
    let under = |config| client.verdict_on(0, Marker { node_set: config, ..admitted(0, 1, 0) });
    let next = NodeSetConfig { epoch: 1, nodes: 4, quorum: 3, ..config(1) };
    assert_eq!(under(next.at(Stage::Open { nodes: 3, quorum: 2 })), MEMBER);
    for theirs in [next.at(Stage::Closed), next, NodeSetConfig { max_ttl: Duration::MAX, ..config(1) }] {
        assert!(matches!(under(theirs), Membership::Excluded(_)), "{theirs:?}");
    }
}

#[test]
fn late_marker_shows_that_the_other_quarantines_are_short() {
    let ours = DEFAULT_MAX_TTL.get();
    for (members, theirs, is_short) in [(0, ours * 2, true), (0, ours / 2, false), (1, ours * 2, false)] {
        let mut client = Client::after_probes(members, OURS);
        client.see(2, MemoryStatus::Unguarded);
        assert_eq!(client.verdict(2), Membership::Unguarded);

        let node_set = NodeSetConfig { max_ttl: theirs, ..config(1) };
        client.connect(1, Marker { node_set, ..admitted(1, 1, 0) }, OURS);
        client.see(1, MemoryStatus::Unknown);

        let short = Membership::ShortQuarantine(ConfigMismatch::MaxTtl { theirs, ours });
        let expected = if is_short { short } else { Membership::Unguarded };
        assert_eq!(client.verdict(2), expected, "{members} members, {theirs:?}");
        assert_eq!(client.verdicts.short_quarantine(1), None, "it has a marker of its own");
    }
}

#[test]
fn rosters_tell_a_stray_member_from_a_mixed_list() {
    for (probed, ours, theirs, is_mixed) in [
        (3, "set 0 3 a b z", "set 0 3 c y z", false),
        (2, OURS, "set 0 3 c y z", true),
        (2, OURS, "set 0 1 c", false),
        (2, OURS, THEIRS, false),
        (2, "set 0 3 a b z", "set 0 1 c", true),
        (2, "", THEIRS, true),
        (2, OURS, OURS, false),
        // Two addresses have moved to a prepared fleet, and the third leads to the old one.
        (2, THEIRS, OURS, true),
        (2, "", OURS, true),
    ] {
        let mut client = Client::after_probes(probed, ours);
        assert_eq!(client.connect(2, admitted(7, 2, 0), theirs).ends_leases, is_mixed, "{ours}; {theirs}");
        assert!(matches!(client.verdict(2), Membership::Excluded(why) if why.is_tolerable() != is_mixed));

        client.see(2, MemoryStatus::Unknown);
        assert_eq!(client.verdict(0), if is_mixed { Membership::MixedList(2) } else { MEMBER });
    }
}

#[test]
fn origin_of_a_new_fleet_decides_on_leases_and_wait() {
    let quarantined = |second: u64| Marker { floor: None, ..admitted(7, 2, second + 30) };
    for (marker, roster, ends_leases, waits) in [
        (quarantined(105), OURS, false, false),
        (quarantined(85), OURS, false, true),
        (admitted(7, 2, 105), OURS, true, false),
        (admitted(7, 2, 95), OURS, true, true),
        (admitted(7, 2, 105), THEIRS, true, true),
        (admitted(7, 2, 105), "set 0 3 a b c x y z", true, true),
    ] {
        let mut client = Client::after_probes(3, OURS);
        client.seen.iter_mut().for_each(|seen| seen.status = MemoryStatus::Unknown);
        client.second = 110;

        assert!(!client.connect(0, marker, roster).ends_leases);
        assert!(!matches!(client.verdict(0), Membership::Member { .. }), "a minority moves no client");

        let effects = client.connect(1, Marker { incarnation: Incarnation::new(8), ..marker }, roster);
        assert_eq!((effects.ends_leases, effects.has_new_voter), (ends_leases, true), "{marker:?} {roster}");
        let Membership::Member { wait, token_floor } = client.verdict(0) else { panic!("{marker:?}") };
        assert_eq!(
            [wait > DEFAULT_MAX_TTL.get(), token_floor > 110 * SECOND],
            [waits; 2],
            "{marker:?} {roster}"
        );
        assert_eq!(
            client.verdict_on(2, admitted(2, 1, 0)),
            Membership::Unjudged,
            "the old fleet has no vote"
        );
    }
}

#[test]
fn no_node_joins_a_fleet_before_its_roster_is_read() {
    let mut client = Client::after_probes(0, OURS);
    for node in 1..3 {
        client.connect(node, Marker { floor: None, ..admitted(node as u64, 2, 130) }, OURS);
    }
    client.see(0, MemoryStatus::Marked(admitted(0, 1, 0)));
    assert_eq!(client.verdicts.judgement(&client.seen).agreed.marks, None);
}

#[test]
fn edited_list_is_not_named_as_the_right_one() {
    let mut client = Client::after_probes(0, OURS);
    for node in 1..3 {
        client.connect(node, Marker { floor: None, ..admitted(node as u64, 2, 130) }, OURS);
    }
    client.connect(0, admitted(0, 1, 0), "set 0 3 a y z");
    let mismatch = client.verdicts.exclusion(2).unwrap();
    assert_eq!(client.verdicts.expected_set(2, mismatch), Some((0, Members::of(["a", "y", "z"]))));
}

#[test]
fn only_a_fleet_of_the_same_list_gives_way() {
    for (ours, theirs, gives_way) in [
        (OURS, OURS, true),
        (OURS, THEIRS, false),
        (OURS, "", false),
        (OURS, "set 0 3 a b c x y z", false),
        (OURS, "set 0 3 a b c\nplan 1 2 a c", false),
        (THEIRS, OURS, false),
    ] {
        let mut client = Client::after_probes(2, ours);
        client.connect(2, admitted(7, 2, 0), theirs);
        assert!(matches!(client.verdict(2), Membership::Excluded(_)), "{ours}; {theirs}");
        assert_eq!(client.quarantined(), Vec::from_iter(gives_way.then_some(2)), "{ours}; {theirs}");
    }
}

#[test]
fn roster_of_an_earlier_server_shows_no_division() {
    let mut client = Client::after_probes(3, OURS);
    client.see(2, MemoryStatus::Marked(admitted(7, 2, 0)));
    assert!(client.quarantined().is_empty());
}

#[test]
fn fleet_that_may_have_a_quorum_keeps_its_votes() {
    let mut client = Client::after_probes(1, OURS);
    client.connect(1, admitted(7, 2, 0), OURS);
    client.second += 3_600;
    assert!(client.quarantined().is_empty());
    client.connect(2, admitted(8, 2, 0), OURS);
    assert_eq!(client.quarantined(), [0]);
}

#[test]
fn old_reply_rules_out_no_quorum() {
    let mut client = Client::after_probes(2, OURS);
    client.connect(2, admitted(7, 2, 0), OURS);
    client.seen[1].counter_bound = None;
    assert!(client.quarantined().is_empty());
}

#[test]
fn admitted_node_of_a_new_fleet_ends_leases_before_its_probe() {
    let mut client = Client::after_probes(3, OURS);
    client.see(0, MemoryStatus::Marked(admitted(7, 2, 100)));
    let quarantined = |server| Marker { floor: None, ..admitted(server, 2, 130) };
    client.connect(1, quarantined(8), OURS);
    assert!(client.connect(2, quarantined(9), OURS).ends_leases);
}
