//! How a holder describes itself on the nodes, and how others read it.

use std::sync::Arc;

use crate::env::{Env, host_name};
use crate::id::shortened;
use crate::node::Description;

/// A longer host name is cut off.
const MAX_HOST_BYTES: usize = 255;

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

/// Parses a description with a host, a process id and a start time. Its text is optional.
fn parse_fields(stored: &str) -> Option<Holder> {
    let mut fields = stored.splitn(4, ' ');
    let host = fields.next()?;
    let pid = fields.next()?.parse().ok()?;
    let since = fields.next()?.parse().ok()?;
    let text = fields.next().unwrap_or_default();

    Some(Holder { host: host.to_owned(), pid: Some(pid), since: Some(since), text: text.to_owned() })
}

/// A client's description of itself and one hold.
#[derive(Debug, Clone, Default)]
pub(crate) struct HolderInfo {
    /// Host and process id; `None` if they are not stored.
    pub(crate) host_and_pid: Option<Arc<str>>,
    pub(crate) text: Option<Arc<str>>,
    /// When the hold began, in milliseconds since 1970.
    since: u64,
}

impl HolderInfo {
    pub(crate) fn new(host_and_pid: Option<Arc<str>>, text: Option<Arc<str>>) -> Self {
        Self { host_and_pid, text: text.filter(|text| !text.is_empty()), since: 0 }
    }

    /// Host and process id, in the stored format.
    pub(crate) fn of_process(pid: u32) -> Arc<str> {
        // The format separates fields by spaces, so the host name must not contain any.
        let host: String = host_name().chars().map(|c| if c.is_whitespace() { '-' } else { c }).collect();
        let host = match shortened(&host, MAX_HOST_BYTES) {
            // Substitute a name for an empty host. A leading space would mark the description as
            // text only.
            "" => "localhost",
            host => host,
        };
        format!("{host} {pid}").into()
    }

    /// The description of a hold that begins now.
    pub(crate) fn now(&self, env: &dyn Env) -> Self {
        // The start time is stored only together with the host.
        let since = if self.host_and_pid.is_some() { env.wall_micros() / 1_000 } else { 0 };
        Self { since, ..self.clone() }
    }

    /// The same hold with another text. An empty text counts as none.
    pub(crate) fn with_text(&self, text: Arc<str>) -> Self {
        Self { text: Some(text).filter(|text| !text.is_empty()), ..self.clone() }
    }

    /// The text to store; `None` if there is nothing to describe.
    pub(crate) fn description(&self) -> Option<Description> {
        let mut digits = itoa::Buffer::new();
        let since = digits.format(self.since);

        let stored = match (self.host_and_pid.as_deref(), self.text.as_deref()) {
            (None, None) => return None,
            // A leading space marks a description that has only a text.
            (None, Some(text)) => format!(" {text}"),
            (Some(host_and_pid), None) => [host_and_pid, " ", since].concat(),
            (Some(host_and_pid), Some(text)) => [host_and_pid, " ", since, " ", text].concat(),
        };
        Some(Description::new(stored))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &str) -> Holder {
        Holder::from(&Description::new(text))
    }

    #[test]
    fn holder_description_is_parsed() {
        let mut info =
            HolderInfo { host_and_pid: Some("web-3 812".into()), text: None, since: 1_700_000_000_000 };
        let holder = Holder::from(&info.description().unwrap());
        assert_eq!((holder.host.as_str(), holder.pid, holder.since), ("web-3", Some(812), Some(info.since)));
        assert_eq!(holder.to_string(), "web-3 pid 812");
        info = info.with_text("two  words ".into());
        assert_eq!(Holder::from(&info.description().unwrap()).text, "two  words ");
        info.host_and_pid = None;
        let holder = Holder::from(&info.description().unwrap());
        assert_eq!((holder.host.as_str(), holder.text.as_str()), ("", "two  words "));
        assert_eq!(holder.to_string(), "\"two  words \"");
        assert!(info.with_text("".into()).description().is_none());
        assert!(!HolderInfo::of_process(1).starts_with(' '));
    }

    #[test]
    fn malformed_description_is_shown_as_escaped_text() {
        assert_eq!(read("a b c d").text, "a b c d");
        assert_eq!(read("h 1 2 \u{1b}[2Jx\n").to_string(), "h pid 1 (\\u{1b}[2Jx\\n)");
        assert_eq!(read("h\u{7} 1 2").to_string(), "h\\u{7} pid 1");
        assert_eq!(read(" ").to_string(), "an unidentified client");
    }

    proptest! {
        #[test]
        fn any_description_parses_and_displays(bytes in proptest::collection::vec(any::<u8>(), 0..2_000)) {
            if let Some(description) = Description::from_stored(&bytes) {
                let shown = Holder::from(&description).to_string();
                prop_assert!(!shown.chars().any(char::is_control));
            }
        }

        #[test]
        fn text_survives_a_round_trip(text in "\\PC{1,300}", with_host in any::<bool>()) {
            let host_and_pid = with_host.then(|| "h 1".into());
            let info = HolderInfo { host_and_pid, ..HolderInfo::default() }.with_text(text.clone().into());
            prop_assert_eq!(Holder::from(&info.description().unwrap()).text, text);
        }
    }
}
