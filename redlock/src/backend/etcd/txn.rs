//! The transactions: what they compare, what they change, and what their replies mean.
//!
//! A counter is stored as 16 decimal digits, so that etcd can compare counters as bytes. Comparing the value
//! of a missing key is always false. So transactions ask whether a counter is too high, never whether it is
//! low enough.

use etcd_client::{
    Compare, CompareOp, GetResponse, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse, TxnResponse,
};

use super::failure::{Failure, Result};
use super::keys::{Keys, TOP};
use crate::id::{FencingToken, OwnerToken};
use crate::node::{Description, NodeErrorKind};

/// The common counter bound is set this far above a counter, in microseconds, so that not every lock has to write
/// it.
const STEP: u64 = 10_000_000;

/// The content of a lock's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) owner: Vec<u8>,
    /// 0: the key is on no lease.
    pub(super) lease: i64,
}

impl Lock {
    pub(super) fn is_of(&self, owner: &OwnerToken) -> bool {
        self.owner == owner.to_hex().as_bytes()
    }
}

/// A counter, and the lease that keeps it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Counter {
    pub(super) value: u64,
    pub(super) lease: i64,
}

/// The stored state of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NameState {
    pub(super) lock: Option<Lock>,
    pub(super) counter: Option<Counter>,
    /// The description of the lock's owner.
    pub(super) said: Option<Description>,
    /// The store's revision at that time.
    pub(super) revision: i64,
}

/// How the transaction that creates a lock raises the counter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Count {
    /// The new value, unless the counter is above `most`.
    pub(super) next: u64,
    pub(super) most: u64,
    /// The lease that keeps it.
    pub(super) lease: i64,
}

/// The counter's least value, and the lease that keeps it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Least {
    pub(super) to: u64,
    pub(super) lease: i64,
}

/// A change to the key of an owner's lock.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    /// The key stays as it is.
    None,
    /// The key moves from one lease to another.
    Attach { from: i64, to: i64 },
    /// The key is created if there is none.
    Create { to: i64 },
}

/// The result of an attempt to create a lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Created {
    Done,
    /// The lock is free, but its counter is higher than expected. Nothing was done.
    TooHigh(u64),
    /// Somebody has the lock. It may be the owner, by an earlier copy of this request.
    Taken(NameState),
}

/// The result of a change to an owner's lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Changed {
    /// The counter, if the change was to raise it. `Err`: it stands higher, and may have to be kept for
    /// longer.
    Done(Option<Result<u64, Counter>>),
    /// The key was not as expected. Nothing was done.
    Not(Option<Lock>),
}

fn digits(counter: u64) -> String {
    format!("{counter:016}")
}

fn put(key: &[u8], value: &str, lease: i64) -> TxnOp {
    TxnOp::put(key, value, Some(PutOptions::new().with_lease(lease)))
}

fn is_above(key: impl Into<Vec<u8>>, counter: u64) -> Compare {
    Compare::value(key, CompareOp::Greater, digits(counter))
}

/// Keeps the common counter bound above every counter.
fn raise_top(counter: u64) -> TxnOp {
    let counter_bound = digits(counter.saturating_add(STEP).min(FencingToken::MAX));
    let is_enough = is_above(TOP, counter.saturating_sub(1));
    TxnOp::txn(Txn::new().when([is_enough]).or_else([TxnOp::put(TOP, counter_bound, None)]))
}

/// Reads a name. The read is linearizable: a majority has agreed to what it shows.
pub(super) fn look(keys: &Keys) -> Txn {
    Txn::new().and_then(read(keys))
}

fn read(keys: &Keys) -> [TxnOp; 3] {
    [&keys.main, &keys.counter, &keys.said].map(|key| TxnOp::get(&key[..], None))
}

/// Stores the owner's description beside its lock.
fn say(keys: &Keys, said: Option<&Description>, lease: i64) -> Option<TxnOp> {
    said.map(|said| put(&keys.said, said.as_str(), lease))
}

/// Creates a lock that nobody has.
pub(super) fn create(
    keys: &Keys,
    owner: &OwnerToken,
    lease: i64,
    count: Option<Count>,
    said: Option<&Description>,
) -> Txn {
    let lock = put(&keys.main, &owner.to_hex(), lease);
    let said = say(keys, said, lease);
    let grant = match count {
        None => [lock].into_iter().chain(said).collect::<Vec<_>>(),
        Some(count) => {
            let counter = put(&keys.counter, &digits(count.next), count.lease);
            let inner = Txn::new()
                .when([is_above(&keys.counter[..], count.most)])
                .and_then([TxnOp::get(&keys.counter[..], None)])
                .or_else([lock, counter, raise_top(count.next)].into_iter().chain(said).collect::<Vec<_>>());
            vec![TxnOp::txn(inner)]
        }
    };
    Txn::new()
        .when([Compare::create_revision(&keys.main[..], CompareOp::Equal, 0)])
        .and_then(grant)
        .or_else(read(keys))
}

/// Changes an owner's lock. Without `check_owner` it may be anybody's lock.
pub(super) fn change(
    keys: &Keys,
    owner: &OwnerToken,
    change: Change,
    least: Option<Least>,
    said: Option<&Description>,
    check_owner: bool,
) -> Txn {
    let text = owner.to_hex();
    let is_owners = Compare::value(&keys.main[..], CompareOp::Equal, text.as_bytes());
    let (mut compares, lock) = match change {
        Change::None => (vec![is_owners], None),
        Change::Attach { from, to } => {
            // The lease is compared too, so that an extension that was given up cannot take effect after a
            // later one.
            let is_on = Compare::lease(&keys.main[..], CompareOp::Equal, from);
            (vec![is_on, is_owners], Some(put(&keys.main, &text, to)))
        }
        Change::Create { to } => {
            let is_free = Compare::create_revision(&keys.main[..], CompareOp::Equal, 0);
            (vec![is_free], Some(put(&keys.main, &text, to)))
        }
    };
    if !check_owner && compares.len() > 1 {
        compares.truncate(1);
    }
    let said = match change {
        Change::None => None,
        Change::Attach { to, .. } | Change::Create { to } => say(keys, said, to),
    };
    let operations: Vec<_> =
        least.map(|least| raise(keys, least)).into_iter().chain(lock).chain(said).collect();
    Txn::new().when(compares).and_then(operations).or_else([TxnOp::get(&keys.main[..], None)])
}

/// Raises the counter to `least`. If it stands there already, it is put on the new lease. A higher counter is
/// returned, since it may have to be kept for longer.
fn raise(keys: &Keys, least: Least) -> TxnOp {
    let key = &keys.counter[..];
    let is_there = Compare::value(key, CompareOp::Equal, digits(least.to));
    let lower = [put(key, &digits(least.to), least.lease), raise_top(least.to)];
    let not_there =
        Txn::new().when([is_above(key, least.to)]).and_then([TxnOp::get(key, None)]).or_else(lower);
    let there = Txn::new().when([Compare::lease(key, CompareOp::Equal, least.lease)]).or_else([put(
        key,
        &digits(least.to),
        least.lease,
    )]);
    TxnOp::txn(Txn::new().when([is_there]).and_then([TxnOp::txn(there)]).or_else([TxnOp::txn(not_there)]))
}

/// Moves a counter to another lease, if it still has this value.
pub(super) fn keep(keys: &Keys, least: Least) -> Txn {
    let key = &keys.counter[..];
    Txn::new().when([Compare::value(key, CompareOp::Equal, digits(least.to))]).and_then([put(
        key,
        &digits(least.to),
        least.lease,
    )])
}

/// Replaces the owner that was read. `None` means that the name was free.
pub(super) fn replace(
    keys: &Keys,
    seen: Option<&Lock>,
    owner: &OwnerToken,
    lease: i64,
    said: Option<&Description>,
) -> Txn {
    let compares = match seen {
        // An extension moves the lock to another lease, which may last longer.
        Some(lock) => vec![
            Compare::lease(&keys.main[..], CompareOp::Equal, lock.lease),
            Compare::value(&keys.main[..], CompareOp::Equal, &lock.owner[..]),
        ],
        None => vec![Compare::create_revision(&keys.main[..], CompareOp::Equal, 0)],
    };
    let puts: Vec<_> =
        [put(&keys.main, &owner.to_hex(), lease)].into_iter().chain(say(keys, said, lease)).collect();
    Txn::new().when(compares).and_then(puts)
}

/// Takes a lock from its owner.
pub(super) fn delete(keys: &Keys, owner: &OwnerToken, check_owner: bool) -> Txn {
    let is_owners = Compare::value(&keys.main[..], CompareOp::Equal, owner.to_hex());
    let is_held = Compare::create_revision(&keys.main[..], CompareOp::Greater, 0);
    let options = etcd_client::DeleteOptions::new().with_prev_key();
    Txn::new()
        .when([if check_owner { is_owners } else { is_held }])
        .and_then([TxnOp::delete(&keys.main[..], Some(options)), TxnOp::delete(&keys.said[..], None)])
}

/// Parses the reply to [`look`].
pub(super) fn seen(reply: &TxnResponse) -> Result<NameState> {
    let revision = reply.header().map(etcd_client::ResponseHeader::revision);
    let Some(revision) = revision.filter(|&revision| revision > 0) else {
        return Err(Failure::unexpected("it has no revision"));
    };
    match &reply.op_responses()[..] {
        [TxnOpResponse::Get(lock), TxnOpResponse::Get(counter), TxnOpResponse::Get(said)] => {
            let lock = lock_of(lock);
            let said = lock.as_ref().and_then(|lock| said_on(said, lock.lease));
            Ok(NameState { lock, counter: counter_of(counter)?, said, revision })
        }
        _ => Err(Failure::unexpected("unexpected result of a read")),
    }
}

/// A description, if it belongs to the lock on this lease.
pub(super) fn said_on(reply: &GetResponse, lease: i64) -> Option<Description> {
    let said = reply.kvs().first().filter(|said| lease != 0 && said.lease() == lease)?;
    Description::from_stored(said.value())
}

/// Parses the reply to [`create`].
pub(super) fn created(reply: &TxnResponse) -> Result<Created> {
    if !reply.succeeded() {
        return seen(reply).map(Created::Taken);
    }
    match &reply.op_responses()[..] {
        [TxnOpResponse::Put(_), ..] => Ok(Created::Done),
        [TxnOpResponse::Txn(inner)] if !inner.succeeded() => Ok(Created::Done),
        [TxnOpResponse::Txn(inner)] => match &inner.op_responses()[..] {
            [TxnOpResponse::Get(counter)] => {
                Ok(Created::TooHigh(counter_of(counter)?.map_or(0, |counter| counter.value)))
            }
            _ => Err(Failure::unexpected("unexpected result of an acquire")),
        },
        _ => Err(Failure::unexpected("unexpected result of an acquire")),
    }
}

/// Parses the reply to [`change`].
pub(super) fn changed(reply: &TxnResponse, least: Option<Least>) -> Result<Changed> {
    let operations = reply.op_responses();
    if !reply.succeeded() {
        return match &operations[..] {
            [TxnOpResponse::Get(lock)] => Ok(Changed::Not(lock_of(lock))),
            _ => Err(Failure::unexpected("unexpected result of an update")),
        };
    }
    let Some(least) = least else { return Ok(Changed::Done(None)) };
    let Some(TxnOpResponse::Txn(outer)) = operations.first() else {
        return Err(Failure::unexpected("unexpected result of a counter update"));
    };
    match &outer.op_responses()[..] {
        [TxnOpResponse::Txn(_)] if outer.succeeded() => Ok(Changed::Done(Some(Ok(least.to)))),
        [TxnOpResponse::Txn(inner)] if !inner.succeeded() => Ok(Changed::Done(Some(Ok(least.to)))),
        [TxnOpResponse::Txn(inner)] => match &inner.op_responses()[..] {
            [TxnOpResponse::Get(counter)] => match counter_of(counter)? {
                Some(counter) => Ok(Changed::Done(Some(Err(counter)))),
                None => Err(Failure::unexpected("the key of a compared counter is missing")),
            },
            _ => Err(Failure::unexpected("unexpected result of a counter update")),
        },
        _ => Err(Failure::unexpected("unexpected result of a counter update")),
    }
}

/// Whether [`delete`] has found the lock, and the lease that it was on.
pub(super) fn deleted(reply: &TxnResponse) -> Option<i64> {
    match (reply.succeeded(), &reply.op_responses()[..]) {
        (true, [TxnOpResponse::Delete(gone), ..]) => Some(gone.prev_kvs().first().map_or(0, KeyValue::lease)),
        _ => None,
    }
}

fn lock_of(reply: &GetResponse) -> Option<Lock> {
    reply.kvs().first().map(|key| Lock { owner: key.value().to_vec(), lease: key.lease() })
}

fn counter_of(reply: &GetResponse) -> Result<Option<Counter>> {
    let Some(key) = reply.kvs().first() else { return Ok(None) };
    Ok(Some(Counter { value: number(key.value())?, lease: key.lease() }))
}

/// A counter as it is stored.
pub(super) fn number(text: &[u8]) -> Result<u64> {
    let is_ours = text.len() == 16 && text.iter().all(u8::is_ascii_digit);
    let number = std::str::from_utf8(text).ok().filter(|_| is_ours).and_then(|text| text.parse().ok());
    number.ok_or_else(|| {
        let detail = "the key of its fencing counter (#redlock:aux:...) has an invalid value; delete that \
             key while nobody holds the lock";
        Failure::new(NodeErrorKind::WrongType, detail)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_byte_order_matches_numeric_order() {
        for (less, more) in [(0, 1), (9, 10), (1_700_000_000_000_000, FencingToken::MAX)] {
            assert!(digits(less) < digits(more));
            assert_eq!(number(digits(more).as_bytes()).unwrap(), more);
        }
        for odd in ["", "7", "+000000000000007", "00000000000000007"] {
            assert_eq!(number(odd.as_bytes()).unwrap_err().kind, NodeErrorKind::WrongType);
        }
    }
}
