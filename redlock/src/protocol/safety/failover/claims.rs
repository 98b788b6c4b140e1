//! Decides which master to use if sentinels name different ones.
//!
//! The disagreement is harmless if the addresses lead to the same server, if one master has
//! replaced the other, or if one is gone. Any other disagreement is settled by the
//! [rule for addresses](crate::protocol::safety::addresses).

use crate::protections::Protections;
use crate::protocol::safety::addresses::{Agreement, Evidence};
use crate::protocol::safety::shared_name::StoreIdentity;

/// The master that one sentinel names, and the facts about it.
#[derive(Debug, Clone)]
pub(crate) struct Claim<A> {
    pub(crate) master: A,
    /// The replicas that the sentinel lists. They include each former master.
    pub(crate) replicas: Vec<A>,
    /// Its `config-epoch`, which each failover raises. `None` if the sentinel refuses the query.
    pub(crate) epoch: Option<u64>,
    /// Whether the sentinel can reach the master, or `None` if it does not report that.
    pub(crate) is_reached: Option<bool>,
    /// The id of the master's process.
    pub(crate) run_id: Option<String>,
    pub(crate) role: Role,
}

/// The result of the client's own query to a named master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Role {
    /// It is a master. `history` is its replication id, and `predecessor` is that of the master it
    /// replaced.
    Master {
        history: String,
        predecessor: Option<String>,
    },
    Replica,
    /// Its address refuses connections.
    Refused,
    /// It did not give a usable reply.
    Unknown,
}

impl<A: PartialEq> Claim<A> {
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.role, Role::Master { .. })
    }

    /// Whether the server can no longer grant locks. Being unreachable from here is not enough: if
    /// its sentinel reaches it, other clients may too.
    pub(crate) fn is_gone(&self) -> bool {
        match self.role {
            Role::Master { .. } => false,
            Role::Replica => true,
            Role::Refused => self.is_reached != Some(true),
            Role::Unknown => self.is_reached == Some(false),
        }
    }

    fn is_same_server(&self, other: &Self) -> bool {
        self.master == other.master || (self.run_id.is_some() && self.run_id == other.run_id)
    }

    /// Whether one master has been a replica of the other.
    pub(crate) fn is_related(&self, other: &Self) -> bool {
        let is_listed = self.replicas.contains(&other.master) || other.replicas.contains(&self.master);
        is_listed || self.continues(other) || other.continues(self)
    }

    fn continues(&self, other: &Self) -> bool {
        match (&self.role, &other.role) {
            (Role::Master { predecessor: Some(predecessor), .. }, Role::Master { history, .. }) => {
                predecessor == history
            }
            _ => false,
        }
    }

    /// Whether a failover has replaced the other master by this one.
    fn replaces(&self, other: &Self) -> bool {
        // Only compare different servers that are related by replication. Epochs from independent
        // groups of sentinels are not comparable.
        if self.is_same_server(other) || !self.is_related(other) {
            return false;
        }

        match self.epoch.zip(other.epoch) {
            Some((own, of_other)) => own > of_other,
            None => self.continues(other) || (self.is_running() && !other.is_running()),
        }
    }
}

impl<A: PartialEq> StoreIdentity for Claim<A> {
    fn is_same_store(&self, other: &Self) -> bool {
        self.is_same_server(other) || self.replaces(other) || other.replaces(self)
    }
}

/// The result of comparing the masters that the sentinels name. Each sentinel is given as its index
/// in the claims.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) agreement: Agreement,
    /// The sentinel whose master may be used.
    pub(crate) chosen: Option<usize>,
}

impl Choice {
    /// Compares the claims of all configured sentinels. The claim is `None` for a sentinel that did
    /// not name a master.
    pub(crate) fn of<A: Clone + PartialEq>(claims: &[Option<Claim<A>>], protections: Protections) -> Self {
        // Include dead masters at first. A majority of sentinels wins even while its master is
        // dead, because it will promote a replica.
        let mut agreement = compare(claims, protections, |_| true);
        if let Agreement::Conflict { .. } = agreement {
            agreement = compare(claims, protections, |claim| !claim.is_gone());
        }

        let Agreement::Agreed { members, .. } = &agreement else {
            return Self { agreement, chosen: None };
        };

        let mut chosen: Option<(usize, &Claim<A>)> = None;
        for &sentinel in members {
            let Some(claim) = &claims[sentinel] else { continue };
            if claim.is_gone() || is_replaced(claim, claims) {
                continue;
            }

            match chosen {
                // Two different masters remain, and neither has replaced the other. This happens
                // when two replicas of one master were promoted, so report a conflict.
                Some((first, earlier)) if !earlier.is_same_server(claim) && protections.one_store() => {
                    return Self { agreement: Agreement::Conflict { first, second: sentinel }, chosen: None };
                }
                // Both sentinels name the same server, perhaps under different addresses. Keep the
                // address that replied, because this client may be unable to reach the other.
                Some((_, earlier)) if earlier.is_running() => {}
                _ => chosen = Some((sentinel, claim)),
            }
        }

        Self { agreement, chosen: chosen.map(|(sentinel, _)| sentinel) }
    }
}

fn is_replaced<A: PartialEq>(claim: &Claim<A>, claims: &[Option<Claim<A>>]) -> bool {
    claims.iter().flatten().any(|other| other.replaces(claim))
}

fn compare<A: Clone + PartialEq>(
    claims: &[Option<Claim<A>>],
    protections: Protections,
    counts: fn(&Claim<A>) -> bool,
) -> Agreement {
    let evidence = claims.iter().map(|claim| match claim {
        Some(claim) if counts(claim) => Evidence::Store(claim.clone()),
        _ => Evidence::Missing,
    });
    Agreement::of(&evidence.collect::<Vec<_>>(), protections)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(master: char) -> Claim<char> {
        Claim {
            master,
            replicas: Vec::new(),
            epoch: Some(0),
            is_reached: Some(true),
            run_id: Some(master.into()),
            role: Role::Master { history: master.into(), predecessor: None },
        }
    }

    /// A former replica of `a`.
    fn promoted(master: char, epoch: Option<u64>) -> Claim<char> {
        let role = Role::Master { history: master.into(), predecessor: Some("a".into()) };
        Claim { replicas: vec!['a'], epoch, role, ..running(master) }
    }

    fn dead(claim: Claim<char>) -> Claim<char> {
        Claim { role: Role::Refused, is_reached: Some(false), ..claim }
    }

    /// The master that these of three sentinels give. Their order must not matter.
    #[track_caller]
    fn master(claims: &[Claim<char>]) -> Option<char> {
        let choose = |claims: &[Option<Claim<char>>]| {
            let chosen = Choice::of(claims, Protections::default()).chosen?;
            claims[chosen].as_ref().map(|claim| claim.master)
        };

        let mut claims: Vec<_> = claims.iter().cloned().map(Some).collect();
        claims.resize(3, None);
        let forwards = choose(&claims);

        claims.reverse();
        assert_eq!(choose(&claims), forwards);
        forwards
    }

    #[test]
    fn independent_masters_need_a_majority() {
        assert_eq!(master(&[running('a')]), Some('a'));
        assert_eq!(master(&[running('a'), running('x')]), None);
        assert_eq!(master(&[running('a'), Claim { epoch: Some(7), ..running('x') }]), None);
        assert_eq!(master(&[running('a'), running('a'), running('x')]), Some('a'));
        assert_eq!(master(&[dead(running('a')), dead(running('a')), running('x')]), None);
    }

    #[test]
    fn later_epoch_wins_within_a_group() {
        assert_eq!(master(&[running('a'), promoted('b', Some(1))]), Some('b'));
        assert_eq!(master(&[dead(running('a')), promoted('b', Some(1)), running('x')]), Some('b'));
        assert_eq!(master(&[running('a'), dead(promoted('b', Some(1)))]), None);
        assert_eq!(master(&[running('a'), promoted('b', Some(0))]), None, "no sentinel has promoted it");
        assert_eq!(master(&[running('a'), promoted('b', Some(1)), promoted('c', Some(1))]), None);
    }

    #[test]
    fn servers_show_a_failover_without_epochs() {
        let frozen = Claim { role: Role::Unknown, is_reached: None, ..running('a') };

        assert_eq!(master(&[running('a'), promoted('b', None)]), Some('b'));
        assert_eq!(master(&[frozen, promoted('b', None)]), Some('b'));
    }

    #[test]
    fn only_a_master_that_is_gone_contradicts_nothing() {
        for (role, is_reached, expected) in [
            (Role::Replica, Some(true), Some('a')),
            (Role::Refused, None, Some('a')),
            (Role::Unknown, Some(false), Some('a')),
            (Role::Refused, Some(true), None),
            (Role::Unknown, None, None),
        ] {
            let other = Claim { role, is_reached, ..running('x') };
            assert_eq!(master(&[running('a'), other.clone()]), expected, "{other:?}");
        }
    }

    #[test]
    fn reachable_spelling_of_one_server_is_chosen() {
        let unreachable = Claim { master: 'A', role: Role::Refused, ..running('a') };
        assert_eq!(master(&[unreachable, running('a')]), Some('a'));
    }

    #[test]
    fn without_run_ids_only_the_address_identifies_a_server() {
        let [a, x] = ['a', 'x'].map(|master| Claim { run_id: None, ..running(master) });
        assert_eq!(master(&[a.clone(), a.clone()]), Some('a'));
        assert_eq!(master(&[a, x]), None);
    }

    #[test]
    fn list_of_replicas_or_history_relates_two_masters() {
        let by_list = Claim { replicas: vec!['a'], ..running('b') };
        let by_history = Claim { replicas: Vec::new(), ..promoted('b', None) };

        for successor in [by_list, by_history] {
            assert!(successor.is_related(&running('a')), "{successor:?}");
            assert!(running('a').is_related(&successor), "{successor:?}");
        }
    }

    #[test]
    fn master_is_replaced_only_by_another_that_is_certainly_later() {
        assert!(!promoted('a', Some(1)).replaces(&running('a')));
        assert!(!promoted('b', Some(0)).replaces(&running('a')));
        assert!(!dead(promoted('b', None)).replaces(&dead(running('a'))));
    }
}
