//! A minimal [`Node`], as a template for a store of your own.
//!
//! The store is a table in this process. In a real store, each `transaction` is one atomic script
//! or transaction that reads the store's own clock. This table never deletes a row; a real store
//! may do so after [`Fence::retention`].

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::UNIX_EPOCH;

use redlock::node::{
    Abilities, AcquireRequest, ClockReading, Description, Durability, ExtendRequest, Fence, Grant, Identity,
    Inspection, Node, NodeFuture, OwnerId, Raise, RaiseRequest, Refusal, RefusalReason, ReleaseRequest,
    Released, Reply,
};
use redlock::{FencingToken, Instant, LockName, OwnerToken, Ttl};

/// The store. Clones share its rows.
#[derive(Debug, Clone, Default)]
pub struct Table(Arc<Mutex<HashMap<(String, LockName), Row>>>);

impl Table {
    /// Returns a client for the locks under `prefix`.
    pub fn client(&self, prefix: &str) -> Arc<dyn Node> {
        Arc::new(TableNode { table: self.clone(), prefix: prefix.to_owned() })
    }
}

/// A client of a [`Table`].
#[derive(Debug)]
struct TableNode {
    table: Table,
    prefix: String,
}

impl TableNode {
    /// Runs `step` atomically on the row of `name`, when the future is first polled.
    fn transaction<T>(
        self: Arc<Self>,
        name: LockName,
        step: impl FnOnce(&mut Row, Instant) -> T + Send + 'static,
    ) -> NodeFuture<T> {
        Box::pin(async move {
            let mut rows = self.table.0.lock().unwrap_or_else(PoisonError::into_inner);
            let row = rows.entry((self.prefix.clone(), name)).or_default();

            let now = Instant::now();
            if row.lease.as_ref().is_some_and(|lease| lease.expires <= now) {
                row.lease = None;
            }

            Ok(step(row, now))
        })
    }

    /// As `transaction`, but refuses a late request, and one for another owner's lock.
    fn vote(
        self: Arc<Self>,
        name: LockName,
        owner: OwnerToken,
        deadline: Instant,
        step: impl FnOnce(&mut Row, Instant) -> Result<Grant, RefusalReason> + Send + 'static,
    ) -> NodeFuture<Reply> {
        self.transaction(name, move |row, now| {
            if now > deadline {
                return Reply::Refused(Refusal::new(RefusalReason::Stale, None));
            }

            if let Some(lease) = &row.lease
                && lease.owner != owner
            {
                let remaining = lease.expires.saturating_since(now);
                return Reply::Refused(Refusal::new(RefusalReason::Held, Some(remaining)));
            }

            match step(row, now) {
                Ok(grant) => Reply::Granted(grant),
                Err(reason) => Reply::Refused(Refusal::new(reason, None)),
            }
        })
    }
}

impl Node for TableNode {
    fn address(&self) -> &str {
        "table"
    }

    fn abilities(&self) -> Abilities {
        let mut abilities = Abilities::default();
        abilities.durability = Durability::None;
        abilities.settable_clock = false;
        // Elections find their leader by the owner and the description in an inspection.
        abilities.descriptions = true;
        abilities
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async { Ok(Identity::default()) })
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        let AcquireRequest { name, owner, ttl, deadline, fence, description, .. } = request;
        self.vote(name, owner, deadline, move |row, now| {
            // A repeated request finds its own lease, and keeps its token.
            let needs_token = row.lease.is_none() || row.counter == 0;
            if needs_token && let Some(fence) = fence {
                row.counter = next_counter(row.counter, fence).ok_or(RefusalReason::Exhausted)?;
            }

            row.hold(owner, now, ttl, description);
            match fence {
                Some(_) => Ok(Grant::with_counter(row.counter)),
                None => Ok(Grant::default()),
            }
        })
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        let ExtendRequest { name, owner, ttl, deadline, fence, restore, description, .. } = request;
        self.vote(name, owner, deadline, move |row, now| {
            if row.lease.is_none() && !restore {
                return Err(RefusalReason::Missing);
            }

            row.hold(owner, now, ttl, description);
            match fence {
                Some(fence) => Ok(row.raise(fence)),
                None => Ok(Grant::default()),
            }
        })
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        let RaiseRequest { name, owner, deadline, fence, .. } = request;
        self.vote(name, owner, deadline, move |row, _| {
            if row.lease.is_none() {
                return Err(RefusalReason::Missing);
            }

            Ok(row.raise(fence))
        })
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        let ReleaseRequest { name, owner, unsettled, .. } = request;
        self.transaction(name, move |row, now| {
            let was_held = row.lease.as_ref().is_some_and(|lease| lease.owner == owner);
            if was_held {
                row.lease = None;
            }

            // A pending acquire may still arrive until its deadline.
            let is_settled = unsettled.is_none_or(|deadline| now > deadline);
            Released::new(was_held, is_settled)
        })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        self.transaction(name, |row, now| {
            let counter = (row.counter > 0).then_some(row.counter);
            let Some(lease) = &row.lease else { return Inspection::new(false, None).with_counter(counter) };

            Inspection::new(true, Some(lease.expires.saturating_since(now)))
                .with_counter(counter)
                .of_owner(OwnerId::from(&lease.owner), lease.description.clone())
        })
    }

    fn clock(&self) -> Option<ClockReading> {
        let before = Instant::now();
        Some(ClockReading::new(wall_micros(), before, Instant::now()))
    }
}

#[derive(Debug)]
struct Lease {
    owner: OwnerToken,
    expires: Instant,
    description: Option<Description>,
}

#[derive(Debug, Default)]
struct Row {
    lease: Option<Lease>,
    /// The last fencing token, or 0.
    counter: u64,
}

impl Row {
    /// Grants or extends the lease, and never shortens it.
    fn hold(&mut self, owner: OwnerToken, now: Instant, ttl: Ttl, description: Option<Description>) {
        let lease = self.lease.get_or_insert(Lease { owner, expires: now, description: None });
        lease.expires = lease.expires.max(now.saturating_add(ttl.get()));

        // A request without a description keeps the stored one.
        if description.is_some() {
            lease.description = description;
        }
    }

    fn raise(&mut self, fence: Raise) -> Grant {
        self.counter = self.counter.max(fence.to);
        Grant::with_counter(self.counter)
    }
}

/// Reserves `span` tokens and returns the last. Follows the client's hint up to a second from the
/// store's time.
fn next_counter(counter: u64, fence: Fence) -> Option<u64> {
    const SECOND: u64 = 1_000_000;

    let now = wall_micros();
    let hint = fence.hint.clamp(now.saturating_sub(SECOND), now + SECOND);

    let first = hint.max(counter.checked_add(1)?);
    let last = first.checked_add(fence.span.saturating_sub(1))?;
    FencingToken::new(last).map(FencingToken::get)
}

fn wall_micros() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros().try_into().unwrap_or_default()
}
