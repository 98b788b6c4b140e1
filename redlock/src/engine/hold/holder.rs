//! Parses the [description](super::description) of another holder, to show it to people.

use std::sync::Arc;

use crate::engine::hold::description::split_stamp;
use crate::node::Description;

/// The start of a revoker's text.
const FORMER_HOLDER: &str = "the lock of ";

/// The holder of a lock, as it describes itself. Use it for information only, never for decisions:
/// clocks differ, host names repeat, and clients of other libraries do not describe themselves.
///
/// Every acquisition stores this on the nodes alongside the lock, unless
/// [`LocksBuilder::describe_holder`](crate::LocksBuilder::describe_holder) is off. It is removed
/// with the lock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The name of its machine. Empty if it is not known.
    pub host: String,
    /// The process id on that machine.
    pub pid: Option<u32>,
    /// When it acquired the lock, by its own wall clock, in milliseconds since 1970.
    pub since: Option<u64>,
    /// The free text of [`Lock::description`](crate::Lock::description) and
    /// [`Held::describe`](crate::Held::describe).
    pub text: String,
}

impl From<&Description> for Holder {
    /// Parses `HOST PID SINCE TEXT`. A description in an unknown format is treated as plain text.
    fn from(description: &Description) -> Self {
        let stored = description.as_str();

        // A leading space marks a description that has only a text.
        if let Some(text) = stored.strip_prefix(' ') {
            return Self { text: text.to_owned(), ..Self::default() };
        }

        parse_fields(stored).unwrap_or_else(|| Self { text: stored.to_owned(), ..Self::default() })
    }
}

impl Holder {
    /// Splits the description on a tombstone into that of the revoker and that of the former holder.
    pub(crate) fn split_revoker(mut self) -> (Self, Option<Self>) {
        let former =
            self.text.strip_prefix(FORMER_HOLDER).map(|stored| Self::from(&Description::new(stored)));
        if former.is_some() {
            self.text.clear();
        }
        (self, former)
    }

    /// The text of a revoker's description, which keeps this former holder.
    pub(crate) fn as_former(&self) -> Arc<str> {
        let Self { host, pid, since, text } = self;
        match pid.zip(*since) {
            Some((pid, since)) => format!("{FORMER_HOLDER}{host} {pid} {since} {text}").into(),
            None => format!("{FORMER_HOLDER} {text}").into(),
        }
    }
}

/// Parses a description with a host, a process id and a start time. Its text is optional.
fn parse_fields(stored: &str) -> Option<Holder> {
    let mut fields = stored.splitn(4, ' ');
    let (host, _) = split_stamp(fields.next()?, 0);
    let pid = fields.next()?.parse().ok()?;
    let since = fields.next()?.parse().ok()?;
    let text = fields.next().unwrap_or_default();

    // A holder that does not describe itself has these fields only for its stamp.
    if host.is_empty() {
        return Some(Holder { text: text.to_owned(), ..Holder::default() });
    }
    Some(Holder { host: host.to_owned(), pid: Some(pid), since: Some(since), text: text.to_owned() })
}
