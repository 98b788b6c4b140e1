//! The identity of a candidate.

use std::fmt;
use std::sync::Arc;

use crate::Locks;
use crate::env::host_name;

/// The identity of a candidate, printed as `host:pid:started:random`.
///
/// A candidate represents one [`Election`](crate::Election) in one run of a process. A restarted
/// process is a new candidate, and so is a second election in the same process. Clones of an
/// election are the same candidate. Always compare the whole value, because host names and process
/// ids can repeat.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Candidate(Arc<str>);

impl Candidate {
    /// A new candidate in this process.
    pub(super) fn new(locks: &Locks) -> Self {
        let env = locks.env();
        let mut random = [0; 8];
        if env.fill_random(&mut random).is_err() {
            // A weaker source is good enough, because the number only has to be unique, not secret.
            random = env.jitter().to_ne_bytes();
        }
        let random = u64::from_ne_bytes(random);
        let started = env.wall_micros() / 1_000;
        Self(format!("{}:{}:{started}:{random:016x}", host(), locks.holder_pid()).into())
    }

    /// Creates a candidate from its printed form, as stored on the nodes.
    pub(super) fn named(name: &str) -> Self {
        Self(name.into())
    }

    /// The printed form.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The name of this machine, with field separators replaced by `-`, and cut to 64 characters.
fn host() -> String {
    host_name().replace(is_separator, "-").chars().take(64).collect()
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || c.is_control() || c == ':'
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
