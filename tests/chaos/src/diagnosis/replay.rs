//! Follows the state of each key on each node, which shows whether a script changed it.
//!
//! Scripts have no common reply for success. A reply gets its meaning from the calls that the key's state decides.

use std::collections::HashMap;

use redlock_testkit::network::Value;

use super::operation::{Effect, Ttl, UNKNOWN};
use super::timeline::Timeline;
use super::trace::{Access, Status};

#[derive(Clone, Copy)]
enum State<'a> {
    Free,
    Held { client: usize, value: Option<&'a str>, expiry: u64 },
    Unknown,
}

/// The known replies of a script for one key.
#[derive(Default)]
struct Replies {
    success: Option<Value>,
    refusal: Option<Value>,
}

/// Sets the `owner` of each write, and the `status` of scripts.
pub(super) fn replay(accesses: &mut [Access<'_>], timeline: &Timeline<'_>, starts_empty: bool) {
    let mut writes: Vec<_> = accesses.iter_mut().filter(|one| one.operation.effect != Effect::Read).collect();
    writes.retain(|one| one.forwarded.is_some() && one.status != Status::Error);
    writes.sort_by_cached_key(|one| (one.node, one.database, one.operation.key, one.order()));
    let mut scripts = HashMap::<_, Replies>::new();
    // The second pass applies the learned replies to earlier calls.
    for _ in 0..2 {
        for writes in writes.chunk_by_mut(|one, next| (one.node, one.key()) == (next.node, next.key())) {
            let (mut state, mut since) = (if starts_empty { State::Free } else { State::Unknown }, 0);
            let mut writes = writes.iter_mut().peekable();
            while let Some(access) = writes.next() {
                state = state.before(access, since, timeline);
                access.owner = if let State::Held { client, .. } = state { Some(client) } else { None };
                if let (Some(script), Some(reply)) = (&access.script, conditional_reply(access)) {
                    let replies = scripts.entry((script.id, access.operation.key)).or_default();
                    let has_race = writes.peek().is_some_and(|next| next.order() < access.executed());
                    // A script that renews with `SET` may refuse a free key.
                    let hold = timeline.hold_before(access.client, access.sent);
                    let is_uncertain =
                        access.owner.is_none() && hold.is_some_and(|one| one.ended > access.sent);
                    if state.admits(access) == Some(true) && !has_race && !is_uncertain {
                        replies.success.get_or_insert(reply.clone());
                    }
                    access.status = replies.status(reply, state.admits(access));
                }
                (state, since) = (state.after(access), access.executed());
            }
        }
    }
}

/// The reply of a script that may leave its key alone, without details such as a token or a TTL.
fn conditional_reply(access: &Access<'_>) -> Option<Value> {
    Some(match (access.operation.effect, access.result?) {
        (Effect::Overwrite(_) | Effect::Increment | Effect::Unknown, _) => return None,
        (Effect::Create(_), Value::Integer(number)) => Value::Integer(number.signum()),
        (_, Value::Text(_)) => Value::Text(String::new()),
        (_, other) => other.clone(),
    })
}

impl Replies {
    /// A reply that contradicts the key's state has no known meaning.
    fn status(&mut self, reply: Value, is_admitted: Option<bool>) -> Status {
        match (is_admitted, self.success.as_ref().map(|success| *success == reply)) {
            (Some(true), Some(true)) => Status::Applied,
            (Some(false), Some(false)) => {
                self.refusal = Some(reply);
                Status::Refused
            }
            (None, Some(true)) if self.refusal.is_some() => Status::Applied,
            (None, _) if self.refusal == Some(reply) => Status::Refused,
            _ => Status::Unknown,
        }
    }
}

impl<'a> State<'a> {
    fn before(self, access: &Access<'_>, since: u64, timeline: &Timeline<'_>) -> Self {
        match self {
            _ if timeline.data_loss(access.node, since, access.executed()).is_some() => Self::Unknown,
            Self::Held { expiry, .. } if access.order().saturating_sub(timeline.tolerance()) > expiry => {
                Self::Free
            }
            Self::Held { expiry, .. } if access.executed() + timeline.tolerance() > expiry => Self::Unknown,
            state => state,
        }
    }

    /// Whether the condition of a write is met. `None` if that is unknown.
    fn admits(self, Access { operation, .. }: &Access<'_>) -> Option<bool> {
        match (self, operation.effect) {
            (Self::Unknown, _) | (_, Effect::Overwrite(_) | Effect::Increment | Effect::Unknown) => None,
            (Self::Free, _) => Some(operation.sets_key()),
            _ if !operation.checks_owner => Some(!operation.sets_key()),
            (Self::Held { value, .. }, _) => {
                Some(value? == operation.value.filter(|one| !one.ends_with(UNKNOWN))?)
            }
        }
    }

    fn after(self, access: &Access<'a>) -> Self {
        let (client, value) = match (self, access.operation.effect, access.status) {
            (_, Effect::Delete, Status::Applied) => return Self::Free,
            (Self::Held { client, value, .. }, Effect::Expire(_), Status::Applied) => (client, value),
            _ if access.is_grant() => (access.client, access.operation.value),
            (.., status) if status != Status::Applied && self.admits(access) == Some(false) => return self,
            _ => return Self::Unknown,
        };
        match access.operation.ttl() {
            Some(Ttl::Nanos(ttl)) => {
                Self::Held { client, value, expiry: access.executed().saturating_add(ttl) }
            }
            Some(Ttl::None) => Self::Held { client, value, expiry: u64::MAX },
            _ => Self::Unknown,
        }
    }
}
