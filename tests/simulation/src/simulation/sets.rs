//! The truth about membership: the lists that operators have issued, and the servers behind their
//! addresses.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A list of nodes with its number, as in the configuration of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct List {
    pub(crate) number: usize,
    pub(crate) addresses: Vec<usize>,
}

impl List {
    pub(crate) fn quorum(&self) -> usize {
        self.addresses.len() / 2 + 1
    }
}

impl fmt::Display for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "set {} {:?}", self.number, self.addresses)
    }
}

/// Adds an address to a list, or removes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) from: List,
    pub(crate) address: usize,
}

impl Change {
    pub(crate) fn adds(&self) -> bool {
        !self.from.addresses.contains(&self.address)
    }

    pub(crate) fn to(&self) -> List {
        let others = self.from.addresses.iter().copied().filter(|&known| known != self.address);
        let addresses = others.chain(self.adds().then_some(self.address)).collect();
        List { number: self.from.number + 1, addresses }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.from, self.to())
    }
}

#[derive(Debug)]
pub(crate) struct Sets {
    /// By number: the lists that a command has told its operator to use.
    pub(crate) issued: Vec<List>,
    /// By old number: the changes between those lists.
    pub(crate) changes: Vec<Change>,
    /// Every change that any operator has tried.
    pub(crate) proposed: Vec<Change>,
    /// The number of changes that are known to be finished.
    pub(crate) finished: usize,
    /// The sets that got all period records before the next change was opened.
    pub(crate) copied: Vec<usize>,
    /// By client: the list of its next process.
    pub(crate) configured: Vec<List>,
}

impl Sets {
    pub(crate) fn new(nodes: usize, clients: usize) -> Self {
        let first = List { number: 0, addresses: (0..nodes).collect() };
        Self {
            configured: vec![first.clone(); clients],
            issued: vec![first],
            changes: Vec::new(),
            proposed: Vec::new(),
            finished: 0,
            copied: Vec::new(),
        }
    }

    pub(crate) fn latest(&self) -> &List {
        &self.issued[self.changes.len()]
    }

    pub(crate) fn is_issued(&self, list: &List) -> bool {
        self.issued[list.number] == *list
    }

    pub(crate) fn issue(&mut self, change: &Change) {
        if change.from == *self.latest() {
            self.issued.push(change.to());
            self.changes.push(change.clone());
        }
    }

    /// The changes that were tried from this list.
    pub(crate) fn proposed_from(&self, list: &List) -> impl Iterator<Item = &Change> {
        self.proposed.iter().filter(move |change| change.from == *list)
    }
}

/// The server behind an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Binding {
    pub(crate) node: usize,
    /// The number of times that the address has moved.
    pub(crate) moves: usize,
}

/// Resolves addresses. At first, address `n` leads to node `n`.
#[derive(Debug)]
pub(crate) struct Resolver(Mutex<Vec<Binding>>);

impl Resolver {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(Mutex::new((0..nodes).map(|node| Binding { node, moves: 0 }).collect()))
    }

    fn bindings(&self) -> MutexGuard<'_, Vec<Binding>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn resolve(&self, address: usize) -> Binding {
        self.bindings()[address]
    }

    pub(crate) fn bind(&self, address: usize, node: usize) {
        let binding = &mut self.bindings()[address];
        *binding = Binding { node, moves: binding.moves + 1 };
    }

    /// The distinct servers behind a list.
    pub(crate) fn nodes_of(&self, list: &List) -> Vec<usize> {
        let bindings = self.bindings();
        let mut nodes: Vec<_> = list.addresses.iter().map(|&address| bindings[address].node).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

/// The text of an address.
pub(crate) fn name_of(address: usize) -> String {
    format!("host-{address}")
}
