//! The roster: the addresses at which the members of a fleet are known.
//!
//! Every node with a marker stores a copy, as lines of words:
//! * `1 FLEET`: the version of this format, and the fleet
//! * `set NUMBER NODES ADDRESS...`: a node set, its size, and every known address of its members
//! * `plan NUMBER NODES ADDRESS...`: the set that `redlock nodes` is about to open
//! * `outside NUMBER`: this very server is no member of that set, although its marker may serve it
//!
//! The sets only grow, so copies merge without versions. The other two lines are never copied.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// Older sets are dropped. A marker refuses their clients anyway.
const MAX_SETS: usize = 3;
/// Clients add no further addresses to a set of this size.
const MAX_SET_BYTES: usize = 4_096;

/// The members of one node set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Members {
    /// The number of members. Each may have several addresses.
    pub(crate) nodes: usize,
    addresses: BTreeSet<String>,
}

impl Members {
    /// The members of a list, which has one address for each.
    pub(crate) fn of<'a>(list: impl IntoIterator<Item = &'a str>) -> Self {
        let mut addresses = BTreeSet::new();
        addresses.extend(list.into_iter().map(escape));
        Self { nodes: addresses.len(), addresses }
    }

    pub(crate) fn has(&self, address: &str) -> bool {
        self.addresses.contains(&escape(address))
    }

    /// Whether `list` is a list of this set.
    pub(crate) fn covers(&self, list: &Self) -> bool {
        self.nodes == list.nodes && self.addresses.is_superset(&list.addresses)
    }

    pub(crate) fn shares_address_with(&self, list: &Self) -> bool {
        !self.addresses.is_disjoint(&list.addresses)
    }

    /// Whether each address is in one of `others`.
    pub(crate) fn is_within(&self, others: &[&Self]) -> bool {
        self.addresses.iter().all(|address| others.iter().any(|other| other.addresses.contains(address)))
    }

    pub(crate) fn shared_addresses(&self, other: &Self) -> usize {
        self.addresses.intersection(&other.addresses).count()
    }

    /// The addresses, as printable ASCII.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.addresses.iter().cloned().collect()
    }

    fn bytes(&self) -> usize {
        self.addresses.iter().map(|address| address.len() + 1).sum()
    }
}

/// Escapes blanks, `%` and every byte that is not printable ASCII.
fn escape(address: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

    utf8_percent_encode(address, ESCAPED).to_string()
}

/// The roster of one fleet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Roster {
    pub(crate) fleet: u64,
    sets: BTreeMap<u64, Members>,
    /// The number and the list of a set that is not open yet.
    pub(crate) plan: Option<(u64, Members)>,
    /// The set that has removed this server, or the last one before it was added.
    pub(crate) outside: Option<u64>,
}

impl Roster {
    /// A longer text is no roster.
    pub(crate) const MAX_BYTES: usize = 32_768;

    pub(crate) fn empty(fleet: u64) -> Self {
        Self { fleet, sets: BTreeMap::new(), plan: None, outside: None }
    }

    /// The sets of all copies that belong to this fleet.
    pub(crate) fn merged<'a>(fleet: u64, copies: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut merged = Self::empty(fleet);
        for copy in copies.into_iter().filter(|copy| copy.fleet == fleet) {
            for (&number, members) in &copy.sets {
                merged.add(number, members);
            }
        }
        merged
    }

    /// The roster that a node must store in the place of `stored`. Its plan stays until that set is
    /// open.
    pub(crate) fn added_to(&self, stored: Option<&Self>) -> Self {
        let mut merged = Self::merged(self.fleet, stored.into_iter().chain([self]));

        // The other lines are the node's own, and count only within the same fleet.
        let Some(stored) = stored else { return merged };
        if stored.fleet != self.fleet {
            return merged;
        }

        merged.outside = stored.outside;
        if let Some((planned, _)) = &stored.plan {
            let is_open = merged.latest().is_some_and(|latest| latest >= *planned);
            if !is_open {
                merged.plan = stored.plan.clone();
            }
        }
        merged
    }

    pub(crate) fn set(&self, number: u64) -> Option<&Members> {
        self.sets.get(&number)
    }

    /// The number of the latest set.
    pub(crate) fn latest(&self) -> Option<u64> {
        self.sets.keys().next_back().copied()
    }

    /// Adds addresses to a set.
    pub(crate) fn add(&mut self, number: u64, members: &Members) {
        let known = self.sets.entry(number).or_insert_with(|| members.clone());
        known.nodes = known.nodes.max(members.nodes);
        known.addresses.extend(members.addresses.iter().cloned());
        if self.sets.len() > MAX_SETS {
            self.sets.pop_first();
        }
    }

    /// Adds other addresses of the same members, unless the set is full.
    pub(crate) fn add_aliases(&mut self, number: u64, list: &Members) {
        if self.set(number).is_none_or(|known| known.bytes() < MAX_SET_BYTES) {
            self.add(number, list);
        }
    }

    /// Whether this list is the latest set, and no other address or change of it is known.
    pub(crate) fn is_only(&self, number: u64, list: &Members) -> bool {
        self.sets.last_key_value() == Some((&number, list))
            && self.plan.is_none()
            && self.outside != Some(number)
    }

    /// Whether the roster knows members, and this address is none of them in any set.
    pub(crate) fn excludes(&self, address: &str) -> bool {
        !self.sets.is_empty() && !self.sets.values().any(|members| members.has(address))
    }

    /// Whether `address` is the only address that set `other` has and set `number` lacks, and
    /// `other` has one member more. It then belongs to the server that was added or removed.
    pub(crate) fn is_only_in(&self, address: &str, other: u64, number: u64) -> bool {
        let (Some(larger), Some(smaller)) = (self.set(other), self.set(number)) else { return false };
        let extra = larger.addresses.difference(&smaller.addresses);

        larger.nodes > smaller.nodes && extra.eq([&escape(address)])
    }

    /// Whether a later version of this library has written this text. It must not be replaced.
    pub(crate) fn is_of_a_later_version(text: &[u8]) -> bool {
        let Some(space) = text.iter().position(|&byte| byte == b' ') else { return false };
        let Ok(first_word) = str::from_utf8(&text[..space]) else { return false };

        first_word.parse::<u8>().is_ok_and(|version| version > 1)
    }

    /// Reads a stored roster. `None` for any other text.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if text.len() > Self::MAX_BYTES {
            return None;
        }
        let is_printable = text.iter().all(|byte| byte.is_ascii_graphic() || b" \n".contains(byte));
        if !is_printable {
            return None;
        }

        let mut lines = str::from_utf8(text).ok()?.lines();
        let fleet_digits = lines.next()?.strip_prefix("1 ")?;
        let fleet = u64::from_str_radix(fleet_digits, 16).ok()?;

        let mut roster = Self::empty(fleet);
        for line in lines {
            let (kind, rest) = line.split_once(' ')?;
            match kind {
                "set" => {
                    let (number, members) = parse_set(rest)?;
                    roster.add(number, &members);
                }
                "plan" => roster.plan = Some(parse_set(rest)?),
                "outside" => roster.outside = Some(rest.parse().ok()?),
                _ => return None,
            }
        }
        Some(roster)
    }
}

/// Reads `NUMBER NODES ADDRESS...`.
fn parse_set(text: &str) -> Option<(u64, Members)> {
    let mut words = text.split(' ');
    let number = words.next()?.parse().ok()?;
    let nodes = words.next()?.parse().ok()?;

    // `collect` would compile a sort.
    let mut addresses = BTreeSet::new();
    addresses.extend(words.map(str::to_owned));

    Some((number, Members { nodes, addresses }))
}

/// Writes `KIND NUMBER NODES ADDRESS...` on a new line.
fn write_set(f: &mut fmt::Formatter<'_>, kind: &str, number: u64, members: &Members) -> fmt::Result {
    write!(f, "\n{kind} {number} {}", members.nodes)?;
    for address in &members.addresses {
        write!(f, " {address}")?;
    }
    Ok(())
}

impl fmt::Display for Roster {
    /// Writes the stored form.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1 {:016x}", self.fleet)?;

        for (number, members) in &self.sets {
            write_set(f, "set", *number, members)?;
        }
        if let Some((number, members)) = &self.plan {
            write_set(f, "plan", *number, members)?;
        }
        if let Some(number) = self.outside {
            write!(f, "\noutside {number}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn roster(sets: &[(u64, &[&str])]) -> Roster {
        let mut roster = Roster::empty(0xfeed);
        sets.iter().for_each(|(number, list)| roster.add(*number, &Members::of(list.iter().copied())));
        roster
    }

    #[test]
    fn stored_form_is_stable() {
        let mut one = roster(&[(0, &["b:1", "a:1"]), (0, &["/run/a b\n", "b:1"])]);
        one.plan = Some((1, Members::of(["a:1"])));
        one.outside = Some(1);
        let text = "1 000000000000feed\nset 0 2 /run/a%20b%0A a:1 b:1\nplan 1 1 a:1\noutside 1";
        assert_eq!(one.to_string(), text);
        assert_eq!(Roster::parse(text.as_bytes()), Some(one));
    }

    #[test]
    fn every_character_has_a_stable_stored_form() {
        // These characters contain every byte that UTF-8 can have.
        for character in ('\0'..'\u{800}').chain(('\u{800}'..=char::MAX).step_by(0x800)) {
            let text = character.to_string();
            let escaped: String = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let is_plain = character.is_ascii_graphic() && character != '%';
            assert_eq!(&escape(&text), if is_plain { &text } else { &escaped });
        }
    }

    #[test]
    fn other_texts_are_no_roster() {
        let long = format!("1 feed\nset 0 1 {}", "a".repeat(Roster::MAX_BYTES));
        for text in
            ["", "x", "2 feed", "1 feed\nset 0", "1 feed\nset 0 1 \x1b[2J", "1 feed\nother 0 1 a", &long]
        {
            assert_eq!(Roster::parse(text.as_bytes()), None, "{text}");
            assert_eq!(Roster::is_of_a_later_version(text.as_bytes()), text == "2 feed");
        }
    }

    #[test]
    fn plan_stays_until_its_set_is_open() {
        let mut stored = roster(&[(0, &["a", "b"])]);
        stored.plan = Some((1, Members::of(["a"])));
        assert_eq!(roster(&[(0, &["a", "c"])]).added_to(Some(&stored)).plan, stored.plan);
        assert_eq!(roster(&[(1, &["b"])]).added_to(Some(&stored)).plan, None);
        assert_eq!(stored.added_to(None).plan, None, "a plan is never copied");
    }

    #[test]
    fn other_fleets_are_ignored() {
        let other = Roster { fleet: 1, ..roster(&[(0, &["x"])]) };
        let own = roster(&[(0, &["a"])]);
        assert_eq!(own.added_to(Some(&other)), own);
    }

    #[test]
    fn aliases_are_bounded() {
        let mut own = roster(&[(0, &["a"])]);
        (0..10_000).for_each(|port| own.add_aliases(0, &Members::of([&*format!("proxy:{port}")])));
        assert!(own.to_string().len() < MAX_SET_BYTES + 100);
    }

    fn any_roster() -> impl Strategy<Value = Roster> {
        vec((0..6_u64, vec("[a-d ]{1,2}", 1..4)), 0..5).prop_map(|sets| {
            let mut roster = Roster::empty(1);
            sets.iter().for_each(|(number, list)| {
                roster.add(*number, &Members::of(list.iter().map(String::as_str)))
            });
            roster
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn merging_converges_in_any_order(a in any_roster(), b in any_roster(), c in any_roster()) {
            let all = Roster::merged(1, [&a, &b, &c]);
            prop_assert_eq!(&all, &c.added_to(Some(&b)).added_to(Some(&a)));
            prop_assert_eq!(&all, &b.added_to(Some(&all)));
            prop_assert_eq!(Roster::parse(all.to_string().as_bytes()), Some(all));
        }
    }

    #[test]
    fn lists_are_compared_by_size_and_by_every_address() {
        let members = Members::of(["a", "b"]);
        assert!(!members.covers(&Members::of(["a"])));
        assert!(!members.covers(&Members::of(["a", "c"])));

        assert!(members.is_within(&[&Members::of(["a"]), &Members::of(["b"])]));
        assert!(!members.is_within(&[&Members::of(["a"])]));
        assert!(!Members::of(["a b"]).has("a%20b"));
    }

    #[test]
    fn roster_with_a_trace_of_a_change_is_more_than_its_list() {
        let list = Members::of(["a"]);
        let mut roster = Roster::empty(1);
        roster.add(0, &list);
        assert!(roster.is_only(0, &list));
        assert!(!roster.is_only(0, &Members::of(["b"])));

        let planned = Roster { plan: Some((1, list.clone())), ..roster.clone() };
        let outside = Roster { outside: Some(0), ..roster.clone() };
        for stored in [planned, outside] {
            assert!(!stored.is_only(0, &list));
            assert_eq!(roster.added_to(Some(&stored)), stored);
            assert_eq!(roster.added_to(Some(&Roster { fleet: 2, ..stored })), roster);
        }
    }

    #[test]
    fn plan_outlasts_a_merge_without_any_set() {
        let planned = Roster { plan: Some((1, Members::of(["a"]))), ..Roster::empty(1) };
        assert_eq!(Roster::empty(1).added_to(Some(&planned)), planned);
    }
}
