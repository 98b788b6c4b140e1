//! Builds the etcd transactions, and parses their replies.
//!
//! A counter is stored as 16 decimal digits, so that etcd's bytewise comparison matches numeric
//! order. Any comparison with the value of a missing key is false. Transactions therefore test
//! whether a counter is too high, never whether it is low enough, so that a missing counter counts
//! as low.

use etcd_client::{
    Compare, CompareOp, GetResponse, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse, TxnResponse,
};

use super::failure::{Failure, Result};
use super::keys::{ID, Keys, TOP};
use crate::id::{FencingToken, OwnerToken};
use crate::node::{Description, NodeErrorKind};

/// How far a new counter bound is ahead of the clock, in microseconds. The margin saves most locks
/// from having to write the bound.
const BOUND_LEAD_MICROS: u64 = 10_000_000;
/// A bound that is further ahead than this shows a wrong clock. It is far above the lead, because a
/// counter that starts at the bound makes the next writer of that name raise it.
const MAX_PLAUSIBLE_LEAD_MICROS: u64 = 60_000_000;
/// A bound from this value on (the year 2226) is not a time, but shows that one counter is nearly
/// exhausted. New counters ignore it, or all other names would be exhausted too.
const MAX_FOLLOWED_BOUND: u64 = FencingToken::MAX / 10 * 9;
/// The lease id of a key that never expires.
pub(super) const NO_LEASE: i64 = 0;

/// The content of a lock's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) owner: Vec<u8>,
    /// The id of the key's lease, or [`NO_LEASE`].
    pub(super) lease: i64,
}

impl Lock {
    pub(super) fn is_of(&self, owner: &OwnerToken) -> bool {
        self.owner == owner.to_hex().as_bytes()
    }
}

/// A fencing counter, and the lease that it is attached to.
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
    pub(super) description: Option<Description>,
    /// The id of the store.
    pub(super) store_id: Option<String>,
    /// The store's revision at the time of the read.
    pub(super) revision: i64,
}

/// How the transaction that creates a lock raises the counter.
#[derive(Debug, Clone, Copy)]
pub(super) struct CounterUpdate {
    /// The counter's new value. It is written only if the stored value is at most `max_stored`.
    pub(super) next: u64,
    pub(super) max_stored: u64,
    /// The lease to attach the counter to.
    pub(super) lease: i64,
    /// The client's wall clock, in microseconds.
    pub(super) now: u64,
    /// Whether `next` comes from the clock alone, and not from a stored counter or bound.
    pub(super) is_from_clock: bool,
}

/// The value to raise a counter to, and the lease to attach it to.
#[derive(Debug, Clone, Copy)]
pub(super) struct CounterMinimum {
    pub(super) to: u64,
    pub(super) lease: i64,
    /// The client's wall clock, in microseconds.
    pub(super) now: u64,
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
    /// The lock was created.
    Done,
    /// The lock is free, but its counter must exceed this value. Nothing was done.
    TooHigh(u64),
    /// The lock is held, possibly by this owner through an earlier copy of the request.
    Taken(NameState),
    /// The lock is free, but the store does not have the expected id. Nothing was done.
    OtherStore,
}

impl Created {
    pub(super) fn shows_rival(&self, owner: &OwnerToken) -> bool {
        matches!(self, Self::Taken(NameState { lock: Some(lock), .. }) if !lock.is_of(owner))
    }
}

/// The result of a change to an owner's lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Changed {
    /// The change was applied. If it included a raise, this has the counter's value. `Err` means
    /// that the counter was already above the target, and may need a longer lease.
    Done(Option<Result<u64, Counter>>),
    /// The key was not as expected. Nothing was done.
    Not(Option<Lock>),
}

pub(super) fn digits(counter: u64) -> String {
    format!("{counter:016}")
}

fn put(key: &[u8], value: &str, lease: i64) -> TxnOp {
    TxnOp::put(key, value, Some(PutOptions::new().with_lease(lease)))
}

fn is_above(key: impl Into<Vec<u8>>, counter: u64) -> Compare {
    Compare::value(key, CompareOp::Greater, digits(counter))
}

fn is_free(keys: &Keys) -> Compare {
    Compare::create_revision(&keys.main[..], CompareOp::Equal, 0)
}

fn has_owner(keys: &Keys, owner: impl Into<Vec<u8>>) -> Compare {
    Compare::value(&keys.main[..], CompareOp::Equal, owner)
}

fn is_on_lease(key: &[u8], lease: i64) -> Compare {
    Compare::lease(key, CompareOp::Equal, lease)
}

/// Raises the counter bound if it is below `counter`.
fn raise_top(counter: u64, now: u64) -> TxnOp {
    // Add the lead to the clock, not to the counter. New counters can start from the bound, so each
    // of them would otherwise push it further ahead.
    let ahead_of_clock = now.saturating_add(BOUND_LEAD_MICROS);
    let counter_bound = digits(counter.max(ahead_of_clock).min(FencingToken::MAX));
    let is_enough = is_above(TOP, counter.saturating_sub(1));
    TxnOp::txn(Txn::new().when([is_enough]).or_else([TxnOp::put(TOP, counter_bound, None)]))
}

/// Reads a name's lock, counter and description. The read is linearizable, so a majority has agreed
/// to the result.
pub(super) fn read(keys: &Keys) -> Txn {
    Txn::new().and_then(get_all(keys))
}

fn get_all(keys: &Keys) -> [TxnOp; 4] {
    [&keys.main[..], &keys.counter, &keys.description, ID.as_bytes()].map(|key| TxnOp::get(key, None))
}

/// Stores the owner's description beside its lock.
fn put_description(keys: &Keys, description: Option<&Description>, lease: i64) -> Option<TxnOp> {
    description.map(|description| put(&keys.description, description.as_str(), lease))
}

/// Creates the lock if it is free, and the store has `store_id` if one is given. Otherwise reads
/// the name's current state.
pub(super) fn create(
    keys: &Keys,
    store_id: Option<&str>,
    owner: &OwnerToken,
    lease: i64,
    count: Option<CounterUpdate>,
    description: Option<&Description>,
) -> Txn {
    let lock = put(&keys.main, &owner.to_hex(), lease);
    let description = put_description(keys, description, lease);

    let grant: Vec<_> = match count {
        None => [lock].into_iter().chain(description).collect(),
        Some(count) => {
            let counter = put(&keys.counter, &digits(count.next), count.lease);
            let writes: Vec<_> =
                [lock, counter, raise_top(count.next, count.now)].into_iter().chain(description).collect();
            let writes = if count.is_from_clock {
                vec![unless_clock_is_behind(keys, count.now, writes)]
            } else {
                writes
            };

            // If the counter is too high, write nothing and return it, so that the next attempt can
            // exceed it.
            let fenced = Txn::new()
                .when([is_above(&keys.counter[..], count.max_stored)])
                .and_then([TxnOp::get(&keys.counter[..], None)])
                .or_else(writes);
            vec![TxnOp::txn(fenced)]
        }
    };

    let mut conditions = vec![is_free(keys)];
    conditions.extend(store_id.map(|id| Compare::value(ID, CompareOp::Equal, id)));
    Txn::new().when(conditions).and_then(grant).or_else(get_all(keys))
}

/// Runs `writes`, unless the name has no counter and the counter bound is too far ahead of `now`.
/// An expired counter may then have been above this clock, so the bound is returned instead.
fn unless_clock_is_behind(keys: &Keys, now: u64, writes: Vec<TxnOp>) -> TxnOp {
    let is_behind = [
        Compare::create_revision(&keys.counter[..], CompareOp::Equal, 0),
        is_above(TOP, now.saturating_add(MAX_PLAUSIBLE_LEAD_MICROS).min(FencingToken::MAX)),
        Compare::value(TOP, CompareOp::Less, digits(MAX_FOLLOWED_BOUND)),
    ];
    TxnOp::txn(Txn::new().when(is_behind).and_then([TxnOp::get(TOP, None)]).or_else(writes))
}

/// Changes an owner's lock. Without `check_owner`, an extension does not verify who holds it.
pub(super) fn change(
    keys: &Keys,
    owner: &OwnerToken,
    change: Change,
    minimum: Option<CounterMinimum>,
    description: Option<&Description>,
    check_owner: bool,
) -> Txn {
    let owner = owner.to_hex();
    let compares = match change {
        Change::None => vec![has_owner(keys, owner.as_bytes())],
        // Compare the lease too, so that an abandoned extension cannot take effect after a later
        // one.
        Change::Attach { from, .. } if check_owner => {
            vec![is_on_lease(&keys.main, from), has_owner(keys, owner.as_bytes())]
        }
        Change::Attach { from, .. } => vec![is_on_lease(&keys.main, from)],
        Change::Create { .. } => vec![is_free(keys)],
    };

    // `changed` expects the counter's result first.
    let mut operations = Vec::new();
    if let Some(minimum) = minimum {
        operations.push(raise(keys, minimum));
    }
    if let Change::Attach { to, .. } | Change::Create { to } = change {
        operations.push(put(&keys.main, &owner, to));
        operations.extend(put_description(keys, description, to));
    }

    Txn::new().when(compares).and_then(operations).or_else([TxnOp::get(&keys.main[..], None)])
}

/// Raises the counter to `minimum`. A counter that already has this value only moves to the new
/// lease. A higher counter is returned unchanged, because it may need a longer lease.
fn raise(keys: &Keys, minimum: CounterMinimum) -> TxnOp {
    let key = &keys.counter[..];
    let target = digits(minimum.to);

    let if_lower = [put(key, &target, minimum.lease), raise_top(minimum.to, minimum.now)];
    let if_different =
        Txn::new().when([is_above(key, minimum.to)]).and_then([TxnOp::get(key, None)]).or_else(if_lower);
    let if_equal =
        Txn::new().when([is_on_lease(key, minimum.lease)]).or_else([put(key, &target, minimum.lease)]);

    let is_equal = Compare::value(key, CompareOp::Equal, target);
    let txn =
        Txn::new().when([is_equal]).and_then([TxnOp::txn(if_equal)]).or_else([TxnOp::txn(if_different)]);
    TxnOp::txn(txn)
}

/// Moves a counter to another lease, if it still has this value.
pub(super) fn keep(keys: &Keys, minimum: CounterMinimum) -> Txn {
    let key = &keys.counter[..];
    let is_unchanged = Compare::value(key, CompareOp::Equal, digits(minimum.to));
    let move_to_lease = put(key, &digits(minimum.to), minimum.lease);
    Txn::new().when([is_unchanged]).and_then([move_to_lease])
}

/// Writes `owner` as the holder, provided that the lock is still as `seen`. `None` means that the
/// lock was free.
pub(super) fn replace(
    keys: &Keys,
    seen: Option<&Lock>,
    owner: &OwnerToken,
    lease: i64,
    description: Option<&Description>,
) -> Txn {
    let compares = match seen {
        // Compare the lease too, because an extension since the read may have made the lock last
        // longer.
        Some(lock) => vec![is_on_lease(&keys.main, lock.lease), has_owner(keys, &lock.owner[..])],
        None => vec![is_free(keys)],
    };

    let mut puts = vec![put(&keys.main, &owner.to_hex(), lease)];
    puts.extend(put_description(keys, description, lease));
    Txn::new().when(compares).and_then(puts)
}

/// Deletes the lock and its description. With `check_owner`, it does so only if `owner` holds the
/// lock.
pub(super) fn delete(keys: &Keys, owner: &OwnerToken, check_owner: bool) -> Txn {
    let may_delete = if check_owner {
        has_owner(keys, owner.to_hex())
    } else {
        Compare::create_revision(&keys.main[..], CompareOp::Greater, 0)
    };

    // Return the deleted key, so that the caller can revoke its lease.
    let options = etcd_client::DeleteOptions::new().with_prev_key();
    let deletions =
        [TxnOp::delete(&keys.main[..], Some(options)), TxnOp::delete(&keys.description[..], None)];
    Txn::new().when([may_delete]).and_then(deletions)
}

/// Whether a transaction has stored a key, and so raised the revision.
pub(super) fn has_put(reply: &TxnResponse) -> bool {
    reply.op_responses().iter().any(|result| match result {
        TxnOpResponse::Put(_) => true,
        TxnOpResponse::Txn(inner) => has_put(inner),
        TxnOpResponse::Get(_) | TxnOpResponse::Delete(_) => false,
    })
}

/// Parses the reply to [`read`].
pub(super) fn name_state(reply: &TxnResponse) -> Result<NameState> {
    let revision = reply.header().map_or(0, etcd_client::ResponseHeader::revision);
    if revision <= 0 {
        return Err(Failure::unexpected("it has no revision"));
    }

    let results = reply.op_responses();
    let [
        TxnOpResponse::Get(lock),
        TxnOpResponse::Get(counter),
        TxnOpResponse::Get(description),
        TxnOpResponse::Get(id),
    ] = &results[..]
    else {
        return Err(Failure::unexpected("a read returned an unexpected result"));
    };

    let lock = lock_of(lock);
    let description = lock.as_ref().and_then(|lock| description_on(description, lock.lease));
    Ok(NameState { lock, counter: counter_of(counter)?, description, store_id: store_id_of(id), revision })
}

pub(super) fn store_id_of(reply: &GetResponse) -> Option<String> {
    reply.kvs().first().map(|key| String::from_utf8_lossy(key.value()).into_owned())
}

/// Returns the description in `reply`, if it belongs to the lock on `lease`.
pub(super) fn description_on(reply: &GetResponse, lease: i64) -> Option<Description> {
    let stored = reply.kvs().first()?;
    if lease == NO_LEASE || stored.lease() != lease {
        return None;
    }

    Description::from_stored(stored.value())
}

/// Parses the reply to [`create`].
pub(super) fn created(reply: &TxnResponse) -> Result<Created> {
    if reply.succeeded() {
        return grant_of(reply);
    }

    let stored = name_state(reply)?;
    Ok(if stored.lock.is_some() { Created::Taken(stored) } else { Created::OtherStore })
}

/// Follows the nested transactions of a free lock to the branch that ran. It has either written the
/// lock, or read the value that the counter must exceed.
fn grant_of(reply: &TxnResponse) -> Result<Created> {
    match &reply.op_responses()[..] {
        [TxnOpResponse::Put(_), ..] => Ok(Created::Done),
        [TxnOpResponse::Txn(inner)] => grant_of(inner),
        [TxnOpResponse::Get(stored)] => {
            Ok(Created::TooHigh(counter_of(stored)?.map_or(0, |counter| counter.value)))
        }
        _ => Err(Failure::unexpected("an acquire returned an unexpected result")),
    }
}

/// Parses the reply to [`change`].
pub(super) fn changed(reply: &TxnResponse, minimum: Option<CounterMinimum>) -> Result<Changed> {
    let results = reply.op_responses();
    if !reply.succeeded() {
        let [TxnOpResponse::Get(lock)] = &results[..] else {
            return Err(Failure::unexpected("an update returned an unexpected result"));
        };
        return Ok(Changed::Not(lock_of(lock)));
    }

    let Some(minimum) = minimum else { return Ok(Changed::Done(None)) };
    let counter = match higher_counter(results.first())? {
        Some(higher) => Err(higher),
        None => Ok(minimum.to),
    };
    Ok(Changed::Done(Some(counter)))
}

/// Parses the result of [`raise`]. Returns the counter if it was above the target, and otherwise
/// `None`.
fn higher_counter(result: Option<&TxnOpResponse>) -> Result<Option<Counter>> {
    let malformed = || Failure::unexpected("a counter update returned an unexpected result");
    let Some(TxnOpResponse::Txn(outer)) = result else { return Err(malformed()) };
    let [TxnOpResponse::Txn(inner)] = &outer.op_responses()[..] else { return Err(malformed()) };

    let was_equal = outer.succeeded();
    let was_higher = !was_equal && inner.succeeded();
    if !was_higher {
        return Ok(None);
    }

    let [TxnOpResponse::Get(counter)] = &inner.op_responses()[..] else { return Err(malformed()) };
    match counter_of(counter)? {
        Some(counter) => Ok(Some(counter)),
        None => Err(Failure::unexpected("the key of a compared counter is missing")),
    }
}

/// The lease of the lock that [`delete`] removed, or `None` if it removed nothing.
pub(super) fn deleted(reply: &TxnResponse) -> Option<i64> {
    if !reply.succeeded() {
        return None;
    }

    let [TxnOpResponse::Delete(gone), ..] = &reply.op_responses()[..] else { return None };
    Some(gone.prev_kvs().first().map_or(NO_LEASE, KeyValue::lease))
}

fn lock_of(reply: &GetResponse) -> Option<Lock> {
    reply.kvs().first().map(|key| Lock { owner: key.value().to_vec(), lease: key.lease() })
}

fn counter_of(reply: &GetResponse) -> Result<Option<Counter>> {
    let Some(key) = reply.kvs().first() else { return Ok(None) };
    Ok(Some(Counter { value: number(key.value())?, lease: key.lease() }))
}

/// Parses the stored value of a counter.
pub(super) fn number(text: &[u8]) -> Result<u64> {
    let is_ours = text.len() == 16 && text.iter().all(u8::is_ascii_digit);
    if is_ours
        && let Ok(text) = std::str::from_utf8(text)
        && let Ok(number) = text.parse()
    {
        return Ok(number);
    }

    let detail = "the key of its fencing counter (#redlock:aux:...) has an invalid value; delete that \
         key while nobody holds the lock";
    Err(Failure::not_applied(NodeErrorKind::WrongType, detail))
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
            assert_eq!(number(odd.as_bytes()).unwrap_err().fault.kind, NodeErrorKind::WrongType);
        }
    }
}
