//! The record of one run: its figures, and the check that no lock had two holders.

use std::ops::Range;
use std::time::Duration;

use redlock::Instant;
use redlock_testkit::exclusion::{self, Hold};

use crate::Result;

/// The time in which a holder or leader has worked under a valid lock, up to now. A lock that had
/// expired when its work began was never held.
pub(super) fn hold(name: &str, since: Instant, valid_until: Instant, token: u64) -> Option<Hold> {
    let time = since.as_nanos()..Instant::now().min(valid_until).as_nanos();
    (since <= valid_until).then(|| Hold { name: name.to_owned(), time, token: Some(token) })
}

#[derive(Default)]
pub(super) struct History {
    /// The requests that have ended, and the errors of those that failed.
    pub(super) requests: usize,
    pub(super) errors: Vec<String>,
    pub(super) holds: Vec<Hold>,
    /// The number of terms that have begun, and the terms that have ended.
    pub(super) leaders: usize,
    pub(super) terms: Vec<Hold>,
    pub(super) campaign_error: Option<String>,
}

/// The figures of one run.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) requests: usize,
    pub(super) failed: usize,
    pub(super) first_error: Option<String>,
    pub(super) leaderless: Duration,
    /// The terms that ended during the run.
    pub(super) changes: usize,
    pub(super) next_lock: Duration,
}

impl History {
    /// The time from `returned` to the next lock that a request got.
    pub(super) fn next_lock(&self, returned: Instant) -> Option<Duration> {
        let starts = self.holds.iter().map(|hold| Instant::from_nanos(hold.time.start));
        Some(starts.filter(|&since| since >= returned).min()?.saturating_since(returned))
    }

    /// Call it when all terms have ended. Fails if a lock or the election had two holders.
    pub(super) fn outcome(&self, run: Range<Instant>, returned: Instant) -> Result<Outcome> {
        exclusion::check(&self.holds)?;
        exclusion::check(&self.terms)?;
        if let Some(error) = &self.campaign_error {
            return Err(format!("a replica has stopped campaigning: {error}").into());
        }

        let (start, end) = (run.start.as_nanos(), run.end.as_nanos());
        let led =
            self.terms.iter().map(|term| term.time.end.min(end).saturating_sub(term.time.start.max(start)));
        Ok(Outcome {
            requests: self.requests,
            failed: self.errors.len(),
            first_error: self.errors.first().cloned(),
            leaderless: Duration::from_nanos((end - start).saturating_sub(led.sum())),
            changes: self.terms.iter().filter(|term| term.time.end < end).count(),
            next_lock: self.next_lock(returned).ok_or("no request got a lock")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Instant {
        Instant::from_nanos(second * 1_000_000_000)
    }

    /// The outcome of a run from second 10 to 30, whose nodes returned in second 15.
    fn outcome(holds: &[(u64, u64, u64)], terms: &[(u64, u64, u64)]) -> Result<Outcome> {
        let hold = |&(since, until, token): &(u64, u64, u64)| Hold {
            name: String::new(),
            time: at(since).as_nanos()..at(until).as_nanos(),
            token: Some(token),
        };
        History {
            holds: holds.iter().map(hold).collect(),
            terms: terms.iter().map(hold).collect(),
            ..History::default()
        }
        .outcome(at(10)..at(30), at(15))
    }

    #[test]
    fn gaps_between_terms_count() {
        let outcome = outcome(&[(14, 16, 1), (19, 20, 3), (17, 18, 2)], &[(9, 14, 1), (17, 31, 2)]).unwrap();
        assert_eq!((outcome.leaderless.as_secs(), outcome.changes, outcome.next_lock.as_secs()), (3, 1, 2));
    }

    #[test]
    fn overlap_or_repeated_token_fails() {
        for (holds, text) in
            [([(16, 18, 1), (17, 19, 2)], "two holders"), ([(16, 17, 1), (18, 19, 1)], "did not rise")]
        {
            assert!(outcome(&holds, &[]).unwrap_err().to_string().contains(text));
            assert!(outcome(&[(16, 17, 1)], &holds).unwrap_err().to_string().contains(text));
        }
    }
}
