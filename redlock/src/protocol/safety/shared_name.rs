//! Decides whether a host name leads to several servers. Each of them would grant the same lock.

/// The parts of a reply that identify the store it came from.
pub(crate) trait StoreIdentity {
    /// Whether both can belong to one store. Must be symmetric. The relation is applied
    /// transitively: if A matches B and B matches C, all three count as one store.
    fn is_same_store(&self, other: &Self) -> bool;
}

/// The servers that have replied at the other addresses of a host name, each with its address.
#[derive(Debug)]
pub(crate) struct Others<A, T>(pub(crate) Vec<(A, T)>);

impl<A: Copy, T: StoreIdentity> Others<A, T> {
    /// The first address that leads to a different server than `own`. A majority does not overrule
    /// it, because each client may get another list from DNS.
    pub(crate) fn rival(&self, own: &T) -> Option<A> {
        let (address, _) = self.0.iter().find(|(_, other)| !own.is_same_store(other))?;
        Some(*address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_other_server_behind_a_name_is_a_rival() {
        assert_eq!(Others(vec![(1, "a"), (2, "x"), (3, "a")]).rival(&"a"), Some(2));
        assert_eq!(Others(vec![(1, "a")]).rival(&"a"), None);
    }
}
