//! Encodes an operation once for all nodes.
//!
//! A round sends its request to each node in turn, from one thread. Only the deadline differs
//! between nodes, because it is on each server's own clock. So each thread caches its last
//! encoding, and reuses it if all other inputs are equal.

use std::cell::RefCell;

use super::Request;
use super::resp::Arguments;
use crate::backend::redis::codec::keys;
use crate::backend::redis::codec::operation::Operation;
use crate::backend::redis::codec::packed::Packed;
use crate::id::LockName;

thread_local! {
    static LAST: RefCell<Encoded> = RefCell::default();
}

/// The way in which an operation is passed to a script.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// As the packed argument of a separate script call.
    Alone,
    /// As one packed value in a batch.
    Entry,
    /// As one plain value in a batch. A release has no deadline, so that whole value can be reused.
    Release,
    /// As two plain values in a batch, plus packed details.
    Row,
}

/// The keys and values of an operation, with the inputs that they were made from.
#[derive(Default)]
pub(super) struct Encoded {
    prefix: String,
    source: Option<(Form, LockName, Operation)>,
    main_key: Vec<u8>,
    pub(super) keys: Arguments,
    /// The plain values of a row or a release.
    pub(super) values: Arguments,
    pub(super) packed: Packed,
}

impl Encoded {
    /// Calls `read` once with the encoding of `request`. `read` must not encode another request.
    pub(super) fn with(request: Request<'_>, form: Form, mut read: impl FnMut(&Self)) {
        // A lock guard may be dropped during thread shutdown, after `LAST` has been destroyed.
        let cached = LAST.try_with(|last| read(last.borrow_mut().update(request, form)));
        if cached.is_err() {
            read(Self::default().update(request, form));
        }
    }

    /// Reuses the last encoding if only the deadline differs, and encodes the request otherwise.
    fn update(&mut self, request: Request<'_>, form: Form) -> &Self {
        if let Some((last_form, name, operation)) = &mut self.source
            && *last_form == form
        {
            if let Some(deadline) = request.operation.deadline() {
                operation.set_deadline(deadline);
                self.packed.set_deadline(deadline);
            }
            if operation == request.operation && name == request.name && self.prefix == request.prefix {
                return self;
            }
        }
        self.encode(request, form);
        self
    }

    fn encode(&mut self, Request { prefix, name, operation, .. }: Request<'_>, form: Form) {
        keys::write_main(prefix, name, &mut self.main_key);
        self.keys.clear();
        self.values.clear();
        self.packed.clear();

        let key_count = operation.keys(&self.main_key, |key| self.keys.push(key));
        match form {
            Form::Alone => operation.pack(&mut self.packed),
            Form::Release => {
                operation.pack_entry(key_count, &mut self.packed);
                self.values.push(&[self.packed.bytes()]);
            }
            Form::Entry => operation.pack_entry(key_count, &mut self.packed),
            Form::Row => operation.pack_row(&mut self.packed, |value| self.values.push(value)),
        }

        prefix.clone_into(&mut self.prefix);
        self.source = Some((form, name.clone(), operation.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::backend::redis::codec::operation::{MinCounter, Terms, TokenSpan};
    use crate::backend::redis::codec::readers::Action;
    use crate::backend::redis::codec::scripts::{Hashes, Script};
    use crate::id::OwnerToken;

    fn with_request(prefix: &str, name: &str, operation: &Operation, run: impl FnOnce(Request<'_>)) {
        let hashes = Hashes::new(Script::ALL.map(|_| Default::default()), Default::default(), false);
        run(Request { hashes: &hashes, prefix, name: &LockName::new(name).unwrap(), operation });
    }

    fn operations((owner, ttl, deadline): (u8, u64, u64)) -> [Operation; 6] {
        let owner = OwnerToken::from_bytes([owner; OwnerToken::BYTES]);
        let terms = Terms { owner, ttl, deadline };
        let count = |last| Some(TokenSpan { keep: 9, last, span: 1, description: None });
        [
            Operation::Acquire { terms, fence: count(1), queue: None },
            Operation::Acquire { terms, fence: count(2), queue: None },
            Operation::Extend { terms, fence: None, restore: false },
            Operation::Raise { terms, fence: MinCounter { keep: 9, to: 1, description: None } },
            Operation::Shared {
                action: Action::Acquire,
                terms,
                fence: None,
                description: None,
                ticket: None,
            },
            Operation::Release { owner, returns_clock: false },
        ]
    }

    #[test]
    fn previous_request_changes_no_encoding() {
        let all =
            [(1, 5, 1 << 50), (1, 5, 0), (1, 5, u64::MAX), (1, 500, 0), (2, 5, 0)].map(operations).concat();
        let forms = |operation: &Operation| match operation {
            Operation::Release { .. } => [Form::Alone, Form::Release, Form::Row],
            _ => [Form::Alone, Form::Entry, Form::Row],
        };
        let all: Vec<_> =
            all.iter().flat_map(|operation| forms(operation).map(|form| (operation, form))).collect();
        let pairs = all.iter().flat_map(|previous| all.iter().map(move |next| (previous, next)));

        for (&(previous, previous_form), &(next, form)) in pairs {
            for (prefix, name) in [("p", "a"), ("p", "b"), ("q", "a"), ("", "a")] {
                with_request("p", "a", previous, |request| Encoded::with(request, previous_form, |_| ()));
                with_request(prefix, name, next, |request| {
                    let mut fresh = Encoded::default();
                    fresh.encode(request, form);
                    Encoded::with(request, form, |reused| {
                        assert_eq!((&reused.keys, &reused.values), (&fresh.keys, &fresh.values));
                        assert_eq!(reused.packed.bytes(), fresh.packed.bytes());
                    });
                });
            }
        }
    }

    #[test]
    fn ending_thread_can_encode() {
        struct EncodesOnDrop(mpsc::Sender<Vec<u8>>);
        impl Drop for EncodesOnDrop {
            fn drop(&mut self) {
                let sender = |encoded: &Encoded| self.0.send(encoded.main_key.clone()).unwrap();
                with_request("", "a", &Operation::Inspect, |request| {
                    Encoded::with(request, Form::Alone, sender)
                });
            }
        }

        thread_local! {
            static GUARD: RefCell<Option<EncodesOnDrop>> = const { RefCell::new(None) };
        }

        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            // On Linux, thread-locals are dropped in reverse order of first use, so `GUARD`
            // outlives `LAST`.
            GUARD.set(Some(EncodesOnDrop(sender.clone())));
            drop(EncodesOnDrop(sender));
        });

        assert_eq!(receiver.iter().collect::<Vec<_>>(), [b"a", b"a"]);
    }
}
