//! Encodes an operation once for all nodes.
//!
//! One thread sends a request to the nodes one after the other. Only the deadline differs, because it is in each
//! server's time. So the thread keeps its latest encoding, and replaces the deadline.

use std::cell::Cell;

use super::resp::Arguments;
use crate::backend::redis::keys;
use crate::backend::redis::operation::{Operation, Packed};
use crate::backend::redis::scripts::Script;
use crate::id::LockName;

thread_local! {
    static LATEST: Cell<Option<Box<Encoded>>> = const { Cell::new(None) };
}

/// The keys and the argument of an operation, with all that they were made from.
pub(in super::super) struct Encoded {
    prefix: String,
    name: Option<LockName>,
    operation: Operation,
    pub(super) keys: Arguments,
    pub(super) packed: Packed,
    /// The entry in a batch.
    pub(super) entry: Arguments,
    main_key: Vec<u8>,
}

impl Encoded {
    /// Passes the encoded operation to `send`, which may encode further ones.
    pub(in super::super) fn with<T>(
        prefix: &str,
        name: &LockName,
        mut operation: Operation,
        send: impl FnOnce(&Self) -> T,
    ) -> T {
        // A thread that is ending has no storage.
        let mut latest = LATEST.try_with(Cell::take).ok().flatten().unwrap_or_else(Self::empty);
        let deadline = operation.take_deadline();
        // Clones of a name share their address.
        let has_name =
            latest.name.as_ref().is_some_and(|known| std::ptr::eq(known.as_bytes(), name.as_bytes()));
        if !has_name || latest.operation != operation || latest.prefix != prefix {
            latest.encode(prefix, name, operation);
        }
        if let Some(deadline) = deadline {
            let copy = latest.entry.tail_mut(latest.packed.argument().len());
            latest.packed.set_deadline(deadline, copy);
        }
        let result = send(&latest);
        let _ = LATEST.try_with(|slot| slot.set(Some(latest)));
        result
    }

    fn empty() -> Box<Self> {
        Box::new(Self {
            prefix: String::new(),
            name: None,
            operation: Operation::Inspect,
            keys: Arguments::default(),
            packed: Packed::default(),
            entry: Arguments::default(),
            main_key: Vec::new(),
        })
    }

    fn encode(&mut self, prefix: &str, name: &LockName, operation: Operation) {
        self.keys.clear();
        keys::write_main(prefix, name, &mut self.main_key);
        let key_count = operation.keys(&self.main_key, |key| self.keys.push(key));
        operation.pack_entry(key_count, &mut self.packed);
        self.entry.clear();
        self.entry.push(&[self.packed.entry()]);
        prefix.clone_into(&mut self.prefix);
        self.name = Some(name.clone());
        self.operation = operation;
    }

    pub(super) fn script(&self) -> Script {
        self.operation.script()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::operation::Terms;
    use crate::id::OwnerToken;

    #[test]
    fn an_encoding_does_not_depend_on_the_one_before() {
        for (prefix, name, owner, deadline) in
            [("p", "a", 1, 5), ("p", "a", 1, 1 << 50), ("q", "a", 1, 5), ("q", "b", 1, 5), ("q", "b", 2, 5)]
        {
            let terms =
                Terms { owner: OwnerToken::from_bytes([owner; OwnerToken::BYTES]), ttl: 100, deadline };
            let operation = Operation::Acquire { terms, fence: None, queue: None };
            let mut keys = Arguments::default();
            keys.push(&[format!("{prefix}:{name}").as_bytes()]);
            Encoded::with(prefix, &LockName::new(name).unwrap(), operation.clone(), |encoded| {
                let mut entry = Arguments::default();
                entry.push(&[encoded.packed.entry()]);
                assert_eq!((&encoded.keys, &encoded.entry), (&keys, &entry));
                assert_eq!(encoded.packed.argument(), operation.argument());
            });
        }
    }
}
