//! Writes the description that a holder stores with its keys, and reads the stamp in one.

use std::sync::Arc;
use std::time::Duration;

use crate::env::{Env, host_name};
use crate::id::{nanos, shortened};
use crate::node::Description;
use crate::protocol::safety::stamp::{Stamp, StampKind};

/// A longer host name is cut off.
const MAX_HOST_BYTES: usize = 255;
/// A reader's entry has little room, and a description that is cut within its stamp would lose it.
const MAX_STAMPED_HOST_BYTES: usize = 100;
/// Enough room for a usual stamp, the process id and the start time.
const STAMPED_FIELDS_BYTES: usize = 96;
const STAMP_KINDS: [(&str, StampKind); 5] = [
    ("ttl", StampKind::Ttl),
    ("delay", StampKind::TakeoverDelay),
    ("step", StampKind::LongStep),
    ("abandoned", StampKind::AbandonedStep),
    ("revoked", StampKind::Revoked),
];

/// A client's description of itself and one hold.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnDescription {
    /// Host and process id; `None` if they are not stored.
    pub(crate) host_and_pid: Option<Arc<str>>,
    pub(crate) text: Option<Arc<str>>,
    /// When the hold began, in milliseconds since 1970.
    since: u64,
}

impl OwnDescription {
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

    /// As [`description`](Self::description), with a stamp if there is one.
    #[inline]
    pub(crate) fn stamped(&self, stamp: Option<Stamp>, env: &dyn Env) -> Option<Description> {
        match stamp {
            None => self.description(),
            Some(stamp) => Some(self.with_stamp(stamp, env.wall_micros() / 1_000)),
        }
    }

    /// Avoids `format!`, which would add a twentieth to the cost of a lock with a long TTL.
    fn with_stamp(&self, stamp: Stamp, now: u64) -> Description {
        let (host, pid) =
            self.host_and_pid.as_deref().and_then(|both| both.split_once(' ')).unwrap_or(("", "0"));
        let host = shortened(host, MAX_STAMPED_HOST_BYTES);
        let text = self.text.as_deref().unwrap_or_default();

        let mut stored = String::with_capacity(host.len() + STAMPED_FIELDS_BYTES + text.len());
        stored.push_str(host);
        write_stamp(&mut stored, stamp, now);
        for field in [pid, itoa::Buffer::new().format(self.since), text] {
            stored.push(' ');
            stored.push_str(field);
        }
        Description::new(stored)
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

/// The stamp in a description. `now` is the reader's wall clock, in milliseconds since 1970.
pub(crate) fn stamp_of(description: &Description, now: u64) -> Option<Stamp> {
    let (host, _) = description.as_str().split_once(' ')?;
    split_stamp(host, now).1
}

/// Parses `HOST#KIND:KEY_TIME:TTL:MAX_VALIDITY:TOKENS:WRITTEN`, with times in milliseconds. Version 0.3
/// takes all that for the host. It would misread a stamp in the text.
pub(super) fn split_stamp(field: &str, now: u64) -> (&str, Option<Stamp>) {
    let parse = |stamp: &str| {
        let (name, numbers) = stamp.split_once(':')?;
        let &(_, kind) = STAMP_KINDS.iter().find(|(known, _)| *known == name)?;
        let numbers: Vec<u64> = numbers.split(':').map(str::parse).collect::<Result<_, _>>().ok()?;

        let &[key_time, ttl, max_validity, tokens, written] = &numbers[..] else { return None };
        let times = [key_time, ttl, max_validity, now.saturating_sub(written)];
        let [key_time, ttl, max_validity, wall_age] = times.map(Duration::from_millis);
        Some(Stamp { kind, key_time, ttl, max_validity, tokens, wall_age })
    };

    let stamped = field.rsplit_once('#').and_then(|(host, stamp)| Some((host, Some(parse(stamp)?))));
    stamped.unwrap_or((field, None))
}

/// Appends a stamp in the format that [`split_stamp`] parses.
fn write_stamp(stored: &mut String, stamp: Stamp, now: u64) {
    let Stamp { kind, key_time, ttl, max_validity, tokens, .. } = stamp;
    let name = STAMP_KINDS.iter().find(|(_, known)| *known == kind).map_or("", |(name, _)| name);
    stored.push('#');
    stored.push_str(name);

    // Round in the direction in which a reader waits longer.
    let key_time = nanos(key_time) / 1_000_000;
    let [ttl, max_validity] = [ttl, max_validity].map(|time| nanos(time).div_ceil(1_000_000));

    for number in [key_time, ttl, max_validity, tokens, now] {
        stored.push(':');
        stored.push_str(itoa::Buffer::new().format(number));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::engine::hold::holder::Holder;

    fn read(text: &str) -> Holder {
        Holder::from(&Description::new(text))
    }

    #[test]
    fn holder_description_is_parsed() {
        let mut info =
            OwnDescription { host_and_pid: Some("web-3 812".into()), text: None, since: 1_700_000_000_000 };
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
        assert!(!OwnDescription::of_process(1).starts_with(' '));
    }

    #[test]
    fn stamp_leaves_the_holder_as_it_was() {
        let [key_time, ttl, max_validity] = [3_610_000, 10_000, 30_000].map(Duration::from_millis);
        for host_and_pid in [Some("web#3 812"), None] {
            let info = OwnDescription {
                host_and_pid: host_and_pid.map(Arc::from),
                text: Some("a#b c".into()),
                since: 7,
            };
            let plain = info.description().unwrap();
            assert_eq!(stamp_of(&plain, 0), None);

            for (_, kind) in STAMP_KINDS {
                let stamp = Stamp { kind, key_time, ttl, max_validity, tokens: 65, wall_age: ttl };
                let stamped = info.with_stamp(stamp, 2_000);
                assert_eq!(
                    (Holder::from(&stamped), stamp_of(&stamped, 12_000)),
                    (Holder::from(&plain), Some(stamp))
                );
            }
        }
    }

    #[test]
    fn stored_form_of_a_stamp_is_stable() {
        let stamp =
            stamp_of(&Description::new("web-3#delay:3610000:10000:30000:65:9 812 7 text"), 9).unwrap();
        let own =
            OwnDescription { host_and_pid: Some("web-3 812".into()), text: Some("text".into()), since: 7 };
        assert_eq!(own.with_stamp(stamp, 9).as_str(), "web-3#delay:3610000:10000:30000:65:9 812 7 text");

        for unknown in [
            "web-3#later:1:2:3:4:5 812 7",
            "web-3#step:1:2:3 812 7",
            "web-3#step:1:2:3:4:5",
            " x#step:1:2:3:4:5 1",
        ] {
            assert_eq!(stamp_of(&Description::new(unknown), 0), None, "{unknown}");
        }
    }

    #[test]
    fn revoker_keeps_the_former_holder() {
        for former in [read("runner-7 812 5 psql -c x"), read(" only a text")] {
            let revoker =
                OwnDescription::new(Some("laptop 9".into()), Some(former.as_former())).description().unwrap();
            assert_eq!(Holder::from(&revoker).split_revoker(), (read("laptop 9 0"), Some(former)));
        }
        assert_eq!(read("laptop 9 0 text").split_revoker(), (read("laptop 9 0 text"), None));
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
            let info = OwnDescription { host_and_pid, ..OwnDescription::default() }.with_text(text.clone().into());
            prop_assert_eq!(Holder::from(&info.description().unwrap()).text, text);
        }
    }
}
