//! Describes the holder of a lock for people.

use std::fmt;
use std::time::Duration;

use crate::api::election::describe_candidate;
use crate::engine::hold::holder::Holder;
use crate::engine::query::look::Holding;
use crate::id::Readable;
use crate::node::ReaderEntry;

impl fmt::Display for Holder {
    /// For example `web-3 pid 812 (nightly run)`. A leader is shown with its epoch and value.
    /// Control characters are escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let candidate = describe_candidate(&self.text);
        let text = Readable(candidate.as_ref().unwrap_or(&self.text));
        match (self.host.as_str(), self.pid) {
            ("", _) if self.text.is_empty() => f.write_str("an unidentified client"),
            ("", _) => write!(f, "\"{text}\""),
            (host, pid) => {
                Readable(host).fmt(f)?;
                if let Some(pid) = pid {
                    write!(f, " pid {pid}")?;
                }
                if self.text.is_empty() { Ok(()) } else { write!(f, " ({text})") }
            }
        }
    }
}

impl Holding {
    /// The holder in words, such as `web-3 pid 812 (nightly run)`. A leader is shown with its epoch and value.
    /// `None` if the holder has left no description.
    pub fn who(&self) -> Option<String> {
        self.holder.as_ref().map(Holder::to_string)
    }
}

impl fmt::Display for Holding {
    /// For example `held by web-3 pid 812 for 4.2 s, 2.1 s left`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_revoked {
            f.write_str("revoked")?;
            if let Some(holder) = &self.holder {
                write!(f, " by {holder}")?;
            }
            if let Some(ago) = self.held_for {
                write!(f, " {} ago", Seconds(ago))?;
            }
            return write!(f, ", free in {}", Seconds(self.remaining.unwrap_or_default()));
        }
        let limit = if self.readers >= ReaderEntry::MAX_PER_NAME { " (the limit)" } else { "" };
        match (self.readers, self.who()) {
            (1, Some(reader)) => write!(f, "shared by 1 reader, {reader}")?,
            (1, None) => f.write_str("shared by 1 reader")?,
            (count @ 2.., Some(first)) => write!(f, "shared by {count} readers{limit}, the oldest {first}")?,
            (count @ 2.., None) => write!(f, "shared by {count} readers{limit}")?,
            (0, Some(holder)) => write!(f, "held by {holder}")?,
            (0, None) if self.is_own => f.write_str("held by this process")?,
            (0, None) => f.write_str("held by an unidentified client")?,
        }
        if let Some(held_for) = self.held_for {
            write!(f, " for {}", Seconds(held_for))?;
        }
        match self.remaining {
            Some(remaining) => write!(f, ", {} left", Seconds(remaining)),
            None => f.write_str(", without expiry"),
        }
    }
}

/// Formats a duration for people: `4.2 s`, `3 min 5 s`, `2 h 10 min`, `5 d 3 h`.
pub(crate) struct Seconds(pub(crate) Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match seconds {
            0..60 => write!(f, "{:.1} s", self.0.as_millis() as f64 / 1_000.0),
            60..3_600 => write!(f, "{} min {} s", seconds / 60, seconds % 60),
            3_600..86_400 => write!(f, "{} h {} min", seconds / 3_600, seconds / 60 % 60),
            _ => write!(f, "{} d {} h", seconds / 86_400, seconds / 3_600 % 24),
        }
    }
}

#[test]
fn durations_are_human_readable() {
    let shown = |millis| Seconds(Duration::from_millis(millis)).to_string();
    assert_eq!(
        [2_140, 185_000, 7_800_000, 442_800_000].map(shown),
        ["2.1 s", "3 min 5 s", "2 h 10 min", "5 d 3 h"]
    );
}
