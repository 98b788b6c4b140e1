//! Tells a blocked lock from one that is no longer used: clients keep requesting it, and the nodes have its key.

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
    let (timeline, locks) = (&trace.timeline, trace.locks_by_key());
    let mut requests = BTreeMap::<_, Vec<_>>::new();
    for access in trace.between(since, u64::MAX).iter().filter(|access| may_be_refused_request(access)) {
        if let Some(&name) = locks.get(access.operation.key).filter(|&name| names.contains(name)) {
            requests.entry(name).or_default().push(access);
        }
    }
    let state = |requests: &[&Access<'_>]| {
        let (first, last) = (requests.first()?.sent, requests.last()?.sent);
        // A single attempt may be about to succeed.
        if last.saturating_sub(first) < timeline.ttl / 2 || last < since.midpoint(timeline.end) {
            return None;
        }
        // The longer keys of a script are counters and queues.
        let key = requests.iter().map(|access| access.key()).min_by_key(|key| key.name.len())?;
        let (found, voters) = (keys::read(key, urls), trace.voters(key));
        let lasting =
            found.iter().filter(|key| key.ttl_millis.is_none_or(|ttl| ttl > timeline.run.max_ttl_millis));
        let state = if 2 * lasting.count() >= voters { IdleState::Stuck } else { IdleState::Blocked };
        (2 * found.len() >= voters).then_some(state)
    };
    requests.into_iter().filter_map(|(name, requests)| Some((name.to_owned(), state(&requests)?))).collect()
}

fn may_be_refused_request(access: &Access<'_>) -> bool {
    match access.operation.effect {
        Effect::Create(_) => access.status != Status::Applied,
        Effect::Unknown => access.is_script(),
        _ => false,
    }
}

/// The lock that a key belongs to. Its name is made of whole words of the key. The last and then longest match counts.
pub(super) fn lock_of<'n>(key: &str, names: &BTreeSet<&'n str>) -> Option<&'n str> {
    // This library's counters and markers exist without a holder.
    if key.starts_with("#redlock:") {
        return None;
    }
    let separators = || key.match_indices(|one: char| !one.is_alphanumeric());
    separators().map(|(at, _)| at).chain([key.len()]).rev().find_map(|end| {
        let mut starts = [0].into_iter().chain(separators().map(|(at, separator)| at + separator.len()));
        starts.find_map(|start| names.get(key.get(start..end)?).copied())
    })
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
