//! Follows the state of each key on each node, which shows whether a script changed it.
//!
//! Scripts have no common reply for success. A reply gets its meaning from the calls that the key's
//! state decides.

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

/// The known replies, by the id of the script and its key.
type RepliesByScript<'a> = HashMap<(u64, &'a str), Replies>;

/// Sets the `owner` of each write, and the `status` of scripts.
pub(super) fn replay(accesses: &mut [Access<'_>], timeline: &Timeline<'_>, starts_empty: bool) {
    let mut writes: Vec<_> = accesses.iter_mut().filter(|access| may_change_key(access)).collect();
    writes.sort_by_cached_key(|write| (write.node, write.database, write.operation.key, write.order()));

    let initial = if starts_empty { State::Free } else { State::Unknown };
    let mut replies = RepliesByScript::new();

    // The second pass applies the learned replies to earlier calls.
    for _ in 0..2 {
        for of_key in writes.chunk_by_mut(|write, next| write.node == next.node && write.key() == next.key())
        {
            replay_key(of_key, initial, timeline, &mut replies);
        }
    }
}

fn may_change_key(access: &Access<'_>) -> bool {
    access.operation.effect != Effect::Read && access.forwarded.is_some() && access.status != Status::Error
}

/// Replays the writes of one key on one node.
fn replay_key<'a>(
    writes: &mut [&mut Access<'a>],
    mut state: State<'a>,
    timeline: &Timeline<'_>,
    replies: &mut RepliesByScript<'a>,
) {
    let mut last_executed = 0;
    let mut writes = writes.iter_mut().peekable();

    while let Some(write) = writes.next() {
        state = state.before(write, last_executed, timeline);
        write.owner = state.owner();

        if let Some(script) = &write.script
            && let Some(reply) = conditional_reply(write)
        {
            let known = replies.entry((script.id, write.operation.key)).or_default();

            // The node may have run two concurrent commands in either order.
            let has_race = writes.peek().is_some_and(|next| next.order() < write.executed());
            if !has_race && state.proves_success(write, timeline) {
                known.success.get_or_insert(reply.clone());
            }

            write.status = known.interpret(reply, state.admits(write));
        }

        state = state.after(write);
        last_executed = write.executed();
    }
}

/// The reply of a script that may leave its key alone, without details such as a token or a TTL.
fn conditional_reply(access: &Access<'_>) -> Option<Value> {
    match (access.operation.effect, access.result?) {
        (Effect::Overwrite(_) | Effect::Increment | Effect::Unknown, _) => None,
        (Effect::Create(_), Value::Integer(number)) => Some(Value::Integer(number.signum())),
        (_, Value::Text(_)) => Some(Value::Text(String::new())),
        (_, other) => Some(other.clone()),
    }
}

impl Replies {
    /// Returns the meaning of a reply, and learns the reply for a refusal.
    fn interpret(&mut self, reply: Value, is_admitted: Option<bool>) -> Status {
        let Some(success) = &self.success else { return Status::Unknown };
        let is_success = reply == *success;

        match is_admitted {
            Some(true) if is_success => Status::Applied,
            Some(false) if !is_success => {
                self.refusal = Some(reply);
                Status::Refused
            }
            // A reply that contradicts the key's state has no known meaning.
            Some(_) => Status::Unknown,

            // Until a refusal was seen, the script may give the same reply in every case.
            None if is_success && self.refusal.is_some() => Status::Applied,
            None if self.refusal == Some(reply) => Status::Refused,
            None => Status::Unknown,
        }
    }
}

impl<'a> State<'a> {
    const fn owner(self) -> Option<usize> {
        match self {
            Self::Held { client, .. } => Some(client),
            Self::Free | Self::Unknown => None,
        }
    }

    /// The state that a write finds, if the key was in this state at the time `since`.
    fn before(self, write: &Access<'_>, since: u64, timeline: &Timeline<'_>) -> Self {
        if timeline.data_loss(write.node, since, write.executed()).is_some() {
            return Self::Unknown;
        }

        let Self::Held { expiry, .. } = self else { return self };
        if write.order().saturating_sub(timeline.tolerance()) > expiry {
            return Self::Free;
        }

        // The write is too close to the expiry to tell their order.
        if write.executed() + timeline.tolerance() > expiry {
            return Self::Unknown;
        }

        self
    }

    /// Whether the condition of a write is met. `None` if that is unknown.
    fn admits(self, write: &Access<'_>) -> Option<bool> {
        let operation = &write.operation;
        if matches!(operation.effect, Effect::Overwrite(_) | Effect::Increment | Effect::Unknown) {
            return None;
        }

        match self {
            Self::Unknown => None,
            Self::Free => Some(operation.sets_key()),
            Self::Held { .. } if !operation.checks_owner => Some(!operation.sets_key()),
            Self::Held { value, .. } => {
                let expected = operation.value?;
                if expected.ends_with(UNKNOWN) {
                    return None;
                }

                Some(value? == expected)
            }
        }
    }

    fn proves_success(self, write: &Access<'_>, timeline: &Timeline<'_>) -> bool {
        // A script that renews with `SET` may refuse a free key.
        if self.owner().is_none() && timeline.is_working(write.client, write.sent) {
            return false;
        }

        self.admits(write) == Some(true)
    }

    fn after(self, write: &Access<'a>) -> Self {
        if write.status != Status::Applied {
            let must_have_failed = self.admits(write) == Some(false);
            return if must_have_failed { self } else { Self::Unknown };
        }

        match (write.operation.effect, self) {
            (Effect::Delete, _) => Self::Free,
            (Effect::Expire(_), Self::Held { client, value, .. }) => Self::held(client, value, write),
            (Effect::Create(_) | Effect::Overwrite(_), _) => {
                Self::held(write.client, write.operation.value, write)
            }
            _ => Self::Unknown,
        }
    }

    /// A key with the TTL that `write` has set.
    fn held(client: usize, value: Option<&'a str>, write: &Access<'_>) -> Self {
        let expiry = match write.operation.ttl() {
            Some(Ttl::Nanos(ttl)) => write.executed().saturating_add(ttl),
            Some(Ttl::None) => u64::MAX,
            Some(Ttl::Unknown) | None => return Self::Unknown,
        };

        Self::Held { client, value, expiry }
    }
}
