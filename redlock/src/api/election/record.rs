//! The text that a leader stores with its lock on the nodes, to announce itself and its epoch.
//!
//! Readers cannot take the epoch from the nodes' counters, because a node that granted late may be
//! behind or ahead. So the winner announces it in a second round. `campaign` waits for that round,
//! whereas `run` starts the work in the meantime, because safety does not depend on the
//! announcement.

use std::fmt;
use std::sync::Arc;

use super::candidate::Candidate;
use crate::FencingToken;

/// The announcement of a leader, stored as the description of the lock's holder. For example
/// `leads web-3:812:1700000000000:00c0ffee00c0ffee epoch 1700000000123456 rev 2 for scheduler: http://web-3:8080`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) candidate: Candidate,
    pub(super) epoch: FencingToken,
    /// How many values the leader has proclaimed. Of two records by one leader, the later one has
    /// the greater revision.
    pub(super) revision: u64,
    /// The human-readable description of the candidate.
    pub(super) description: CandidateText,
    pub(super) value: String,
}

/// A candidate's description of itself. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CandidateText(Arc<str>);

impl CandidateText {
    /// The maximum length, chosen so that the text fits on the nodes together with the longest
    /// value.
    pub(super) const MAX_BYTES: usize = 64;

    /// Cuts the text to its maximum length, and replaces the separator `": "` in it.
    pub(super) fn new(text: &str) -> Self {
        let end = text.floor_char_boundary(Self::MAX_BYTES);

        Self(text[..end].replace(": ", "; ").into())
    }

    /// Formats the description, if there is one, followed by `role`.
    fn with_role(&self, role: &str) -> String {
        if self.0.is_empty() { role.to_owned() } else { format!("{}, {role}", self.0) }
    }
}

impl fmt::Display for CandidateText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() { Ok(()) } else { write!(f, " for {}", self.0) }
    }
}

/// The text that a candidate stores with its lock before it knows its epoch. Observers do not treat
/// it as the announcement of a leader.
pub(super) fn of_winner(candidate: &Candidate, description: &CandidateText) -> String {
    format!("wins {candidate}{description}")
}

/// Turns the stored text of a leader or winner into a human-readable description. Returns `None`
/// for any other text.
pub(crate) fn describe_candidate(text: &str) -> Option<String> {
    if let Some(Record { epoch, description, value, .. }) = Record::parse(text) {
        let value = if value.is_empty() { value } else { format!(", value {value}") };
        return Some(description.with_role(&format!("leader with epoch {}{value}", epoch.get())));
    }

    let rest = text.strip_prefix("wins ")?;
    let (candidate, description) = rest.split_once(" for ").unwrap_or((rest, ""));

    // An ordinary holder's text can begin with "wins" too, so check that the next part looks like a
    // candidate: a single word that contains colons.
    if candidate.contains(' ') || !candidate.contains(':') {
        return None;
    }

    Some(CandidateText::new(description).with_role("just elected"))
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { candidate, epoch, revision, description, value } = self;
        write!(f, "leads {candidate} epoch {} rev {revision}{description}: {value}", epoch.get())
    }
}

impl Record {
    /// `None` if the text is not the announcement of a leader.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let rest = text.strip_prefix("leads ")?;
        let (candidate, rest) = rest.split_once(" epoch ")?;
        let (epoch, rest) = rest.split_once(" rev ")?;
        let (revision, value) = rest.split_once(": ")?;
        let (revision, description) = revision.split_once(" for ").unwrap_or((revision, ""));
        let epoch = FencingToken::new(epoch.parse().ok()?)?;
        Some(Self {
            candidate: Candidate::named(candidate),
            epoch,
            revision: revision.parse().ok()?,
            description: CandidateText::new(description),
            value: value.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn record_survives_a_round_trip(
            value in "\\PC{0,300}",
            description in "([:; ]| for |\\PC){0,40}",
            epoch in 1_u64..1 << 53,
            revision: u64,
        ) {
            let epoch = FencingToken::new(epoch).unwrap();
            let description = CandidateText::new(&description);
            let record = Record { candidate: Candidate::named("h:1:2:3"), epoch, revision, description, value };
            prop_assert_eq!(Record::parse(&record.to_string()), Some(record));
        }

        #[test]
        fn any_text_parses(text in "\\PC{0,100}") {
            let _ = Record::parse(&text);
            let _ = Record::parse(&format!("leads {text}"));
        }
    }

    #[test]
    fn unannounced_winner_is_not_a_leader() {
        assert_eq!(Record::parse(&of_winner(&Candidate::named("h:1:2:3"), &CandidateText::new("x"))), None);
    }
}
