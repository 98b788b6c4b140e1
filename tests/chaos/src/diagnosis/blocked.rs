//! Tells a blocked lock from one that is no longer used: clients keep requesting it, and the nodes
//! have its key.

use std::collections::{BTreeMap, BTreeSet};

use super::keys;
use super::operation::Effect;
use super::trace::{Access, Status, Trace};
use crate::history::IdleState;

/// The state of each blocked lock among `names`. Only the requests after `since` count.
pub(super) fn find(
    trace: &Trace<'_>,
    names: &BTreeSet<&str>,
    since: u64,
    urls: &[String],
) -> BTreeMap<String, IdleState> {
    let locks = trace.locks_by_key();

    let mut requests_by_lock = BTreeMap::<_, Vec<_>>::new();
    for access in trace.between(since, u64::MAX) {
        let Some(&name) = locks.get(access.operation.key) else { continue };
        if names.contains(name) && may_be_refused_request(access) {
            requests_by_lock.entry(name).or_default().push(access);
        }
    }

    let mut blocked = BTreeMap::new();
    for (name, requests) in requests_by_lock {
        if let Some(state) = blocked_state(trace, &requests, since, urls) {
            blocked.insert(name.to_owned(), state);
        }
    }

    blocked
}

/// The state of the lock with these requests. `None` unless it is blocked.
fn blocked_state(
    trace: &Trace<'_>,
    requests: &[&Access<'_>],
    since: u64,
    urls: &[String],
) -> Option<IdleState> {
    let timeline = &trace.timeline;
    let first_sent = requests.first()?.sent;
    let last_sent = requests.last()?.sent;

    // A single attempt may be about to succeed.
    let is_repeated = last_sent.saturating_sub(first_sent) >= timeline.ttl / 2;
    let is_still_wanted = last_sent >= since.midpoint(timeline.end);
    if !is_repeated || !is_still_wanted {
        return None;
    }

    // The longer keys of a script are counters and queues.
    let key = requests.iter().map(|access| access.key()).min_by_key(|key| key.name.len())?;
    let copies = keys::read(key, urls);
    if !trace.prevents_majority(key, copies.len()) {
        return None;
    }

    let lasting = copies.iter().filter(|copy| copy.outlasts(timeline.run.longest_key_ttl_millis())).count();
    if trace.prevents_majority(key, lasting) {
        return Some(IdleState::Stuck);
    }

    Some(IdleState::Blocked)
}

fn may_be_refused_request(access: &Access<'_>) -> bool {
    match access.operation.effect {
        Effect::Create(_) => access.status != Status::Applied,
        Effect::Unknown => access.is_script(),
        _ => false,
    }
}

/// The lock that a key belongs to. Its name is made of whole words of the key. The last and then
/// longest match counts.
pub(super) fn lock_of<'n>(key: &str, names: &BTreeSet<&'n str>) -> Option<&'n str> {
    // This library's counters and markers exist without a holder.
    if key.starts_with("#redlock:") {
        return None;
    }

    let mut word_starts = vec![0];
    let mut word_ends = Vec::new();
    for (index, separator) in key.match_indices(|character: char| !character.is_alphanumeric()) {
        word_ends.push(index);
        word_starts.push(index + separator.len());
    }
    word_ends.push(key.len());

    for &end in word_ends.iter().rev() {
        for &start in word_starts.iter().take_while(|&&start| start <= end) {
            if let Some(name) = names.get(&key[start..end]) {
                return Some(name);
            }
        }
    }

    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_belongs_to_one_lock() {
        let names = BTreeSet::from(["job", "nightly-job", "order-1", "app"]);

        for (key, lock) in [
            ("app:job", Some("job")),
            ("{job}→lock", Some("job")),
            ("app:nightly-job", Some("nightly-job")),
            ("order-17", None),
            ("#redlock:aux:{app:job}", None),
        ] {
            assert_eq!(lock_of(key, &names), lock, "{key}");
        }
    }
}
