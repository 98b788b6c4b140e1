//! Remembers which store each address led to, for stores with a stable identity such as etcd and
//! Redis Cluster.

use super::{Evidence, StoreIdentity, group_by_store};

/// Controls when an address that fails is assumed to still lead to the store from its last reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retention {
    /// Always use the last reply. A client then switches to a replacement store only once a
    /// majority of the addresses lead to it.
    Always,
    /// Use the last reply only while the addresses disagree. At other times failed addresses are
    /// ignored, so a single reply is enough to switch to a replacement store.
    WhileDivided,
}

/// The store that each address last led to.
#[derive(Debug)]
pub(crate) struct LastSeen<T> {
    stores: Vec<Option<T>>,
    retention: Retention,
    /// Whether the addresses have contradicted each other, and have not all agreed since.
    is_divided: bool,
}

impl<T: StoreIdentity + Clone> LastSeen<T> {
    pub(crate) fn new(addresses: usize, retention: Retention) -> Self {
        Self { stores: vec![None; addresses], retention, is_divided: false }
    }

    /// Remembers the new replies, and returns the evidence to compare. If the [`Retention`] allows
    /// it, an address that failed is represented by its last reply.
    pub(crate) fn complete(&mut self, mut evidence: Vec<Evidence<T>>) -> Vec<Evidence<T>> {
        let recalls_failed = self.is_divided || self.retention == Retention::Always;
        for (current, last) in evidence.iter_mut().zip(&mut self.stores) {
            match current {
                Evidence::Store(store) => *last = Some(store.clone()),
                // Reuse the last reply, so that the wrong store cannot win just because the other
                // addresses are down.
                Evidence::Missing if recalls_failed => {
                    *current = last.clone().map_or(Evidence::Missing, Evidence::Store);
                }
                // While the addresses disagree, wait for this address's own reply. The server that
                // lists it may have moved to another store and kept an outdated member list.
                Evidence::Listed if self.is_divided => *current = Evidence::Pending,
                _ => {}
            }
        }

        let is_any_pending = evidence.iter().any(|address| matches!(address, Evidence::Pending));
        if group_by_store(&evidence).len() > 1 {
            self.is_divided = true;
        } else if !is_any_pending {
            self.is_divided = false;
        }
        evidence
    }
}

#[cfg(test)]
mod tests {
    use super::Evidence::{Listed, Missing, Pending, Store};
    use super::*;

    fn after(retention: Retention, stores: [&'static str; 2]) -> LastSeen<&'static str> {
        let mut memory = LastSeen::new(2, retention);
        memory.complete(stores.map(Store).to_vec());
        memory
    }

    #[test]
    fn retention_decides_whether_a_failed_member_outlasts_agreement() {
        for (retention, failed) in [(Retention::Always, Store("a")), (Retention::WhileDivided, Missing)] {
            let mut memory = after(retention, ["a", "a"]);
            assert_eq!(memory.complete(vec![Missing, Store("x")]), [failed, Store("x")]);
        }
    }

    #[test]
    fn first_evidence_is_unchanged() {
        let evidence = vec![Missing, Listed, Pending, Store("a")];
        assert_eq!(LastSeen::new(4, Retention::Always).complete(evidence.clone()), evidence);
    }

    #[test]
    fn division_lasts_until_all_addresses_agree() {
        let mut memory = after(Retention::WhileDivided, ["a", "x"]);
        assert_eq!(memory.complete(vec![Listed, Store("x")]), [Pending, Store("x")]);
        assert_eq!(memory.complete(vec![Missing, Store("x")]), [Store("a"), Store("x")]);

        memory.complete(vec![Store("a"), Store("a")]);
        assert_eq!(memory.complete(vec![Listed, Missing]), [Listed, Missing]);
    }
}
