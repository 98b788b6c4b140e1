//! Remembers which sentinels were outvoted. Their old replies cannot be reused as evidence, because
//! a failover legitimately changes the master.

/// The sentinels that a majority overruled, each with the master that it named. They stay excluded
/// even if that majority stops replying.
#[derive(Debug)]
pub(crate) struct Overruled<M> {
    strays: Vec<(usize, M)>,
}

impl<M> Default for Overruled<M> {
    fn default() -> Self {
        Self { strays: Vec::new() }
    }
}

impl<M: PartialEq> Overruled<M> {
    /// Records the sentinels that were overruled in a comparison. Sentinels that did not name a
    /// master this time keep their entries.
    pub(crate) fn record<C>(&mut self, claims: &[Option<C>], strays: Vec<(usize, M)>) {
        self.strays.retain(|(sentinel, _)| claims[*sentinel].is_none());
        self.strays.extend(strays);
    }

    /// Stops excluding the sentinels that named `agreed`, now that a majority names it too.
    pub(crate) fn readmit(&mut self, agreed: &M) {
        self.strays.retain(|(_, master)| master != agreed);
    }

    /// Whether this sentinel was overruled for naming this master, so that its reply must be
    /// ignored.
    pub(crate) fn contains(&self, sentinel: usize, master: &M) -> bool {
        self.strays.iter().any(|(stray, its_master)| *stray == sentinel && its_master == master)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_strays() -> Overruled<char> {
        let mut overruled = Overruled::default();
        overruled.record(&[Some(()); 2], vec![(0, 'x'), (1, 'y')]);
        overruled
    }

    #[test]
    fn stray_is_left_out_only_with_its_overruled_master() {
        assert!(two_strays().contains(0, &'x'));
        assert!(!two_strays().contains(0, &'y'));
    }

    #[test]
    fn comparison_clears_only_its_participants() {
        let mut overruled = two_strays();
        overruled.record(&[Some(()), None], Vec::new());
        assert_eq!(overruled.strays, [(1, 'y')]);
    }

    #[test]
    fn majority_readmits_only_its_own_master() {
        let mut overruled = two_strays();
        overruled.readmit(&'x');
        assert_eq!(overruled.strays, [(1, 'y')]);
    }
}
