//! Formats the holder of a lock as human-readable text.

use std::fmt;
use std::time::Duration;

use crate::api::election::describe_candidate;
use crate::engine::hold::holder::Holder;
use crate::engine::query::inspect::{HoldReason, Holding};
use crate::id::{LockName, Readable};
use crate::node::ReaderEntry;

impl fmt::Display for Holder {
    /// For example `web-3 pid 812 (nightly run)`. A leader is shown with its epoch and value.
    /// Control characters are escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let candidate = describe_candidate(&self.text);
        let text = Readable(candidate.as_ref().unwrap_or(&self.text));

        if self.host.is_empty() && self.text.is_empty() {
            return f.write_str("an unidentified client");
        }
        if self.host.is_empty() {
            return write!(f, "\"{text}\"");
        }

        Readable(self.host.as_str()).fmt(f)?;
        if let Some(pid) = self.pid {
            write!(f, " pid {pid}")?;
        }
        if !self.text.is_empty() {
            write!(f, " ({text})")?;
        }

        Ok(())
    }
}

impl Holding {
    /// A human-readable description of the holder, such as `web-3 pid 812 (nightly run)`. A leader
    /// is shown with its epoch and value. `None` if the holder did not describe itself.
    pub fn who(&self) -> Option<String> {
        self.holder.as_ref().map(Holder::to_string)
    }

    /// Says what keeps the lock, unless that is a live holder. If the lock stays for long, it also
    /// names the command that frees it, such as `redlock revoke --force --token 17 migration`.
    pub fn why(&self) -> Option<String> {
        let reason = match &self.reason {
            HoldReason::Live => return None,
            HoldReason::AbandonedStep => "kept for an abandoned step".to_owned(),
            HoldReason::NotRenewed { since } => format!("not renewed for {}", Seconds(*since)),
            HoldReason::TakeoverDelay { since } => {
                format!("not renewed for {}, and kept for its takeover delay", Seconds(*since))
            }
            HoldReason::Revoked { holder: Some(holder) } => format!("taken from {holder}"),
            HoldReason::Revoked { holder: None } if self.stuck.is_none() => return None,
            HoldReason::Revoked { holder: None } => "taken from an unidentified client".to_owned(),
        };

        let Some(name) = &self.stuck else { return Some(reason) };
        Some(format!("{reason}; once its work has stopped, `{}` frees it", self.command_to_free(name)))
    }

    fn command_to_free(&self, name: &LockName) -> String {
        let token = self.identifying_token();
        let token = token.map(|token| format!(" --token {token}")).unwrap_or_default();
        let (name, slot) = match name.permit() {
            Some((semaphore, slot)) => (semaphore, format!(" --slot {slot}")),
            None => (name.clone(), String::new()),
        };

        // A name that is displayed with escapes cannot be pasted into a shell.
        let text = name.to_string();
        let word = shlex::try_quote(&text).ok().filter(|_| text.as_bytes() == name.as_bytes());
        let separator = if text.starts_with('-') { " --" } else { "" };
        format!("redlock revoke --force{token}{slot}{separator} {}", word.as_deref().unwrap_or("NAME"))
    }

    fn write_holder(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.readers == 0 {
            self.write_exclusive_holder(f)?;
        } else {
            self.write_readers(f)?;
        }

        if let Some(held_for) = self.held_for {
            write!(f, " for {}", Seconds(held_for))?;
        }

        match self.remaining {
            Some(remaining) => write!(f, ", {} left", Seconds(remaining)),
            None => f.write_str(", without expiry"),
        }
    }

    fn write_revocation(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("revoked")?;
        if let Some(holder) = &self.holder {
            write!(f, " by {holder}")?;
        }
        if let Some(ago) = self.held_for {
            write!(f, " {} ago", Seconds(ago))?;
        }

        write!(f, ", free in {}", Seconds(self.remaining.unwrap_or_default()))
    }

    fn write_exclusive_holder(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.who() {
            Some(holder) => write!(f, "held by {holder}"),
            None if self.is_own => f.write_str("held by this process"),
            None => f.write_str("held by an unidentified client"),
        }
    }

    fn write_readers(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.readers;
        let limit = if count >= ReaderEntry::MAX_PER_NAME { " (the limit)" } else { "" };

        match self.who() {
            Some(reader) if count == 1 => write!(f, "shared by 1 reader, {reader}"),
            None if count == 1 => f.write_str("shared by 1 reader"),
            Some(oldest) => write!(f, "shared by {count} readers{limit}, the oldest {oldest}"),
            None => write!(f, "shared by {count} readers{limit}"),
        }
    }
}

impl fmt::Display for Holding {
    /// For example `held by web-3 pid 812 for 4.2 s, 2.1 s left`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_revoked {
            self.write_revocation(f)?;
        } else {
            self.write_holder(f)?;
        }

        self.why().map_or(Ok(()), |why| write!(f, ", {why}"))
    }
}

/// Formats a duration in human-readable form: `4.2 s`, `3 min 5 s`, `2 h 10 min`, `5 d 3 h`.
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
