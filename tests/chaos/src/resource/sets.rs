//! The sets, with their requests and replies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// One of the two sets of a lock name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SetKind {
    /// Refuses tokens below the highest that it has seen.
    Fenced,
    /// Accepts every request.
    Unfenced,
}

/// A line that a client sends.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) name: String,
    pub(super) set: SetKind,
    pub(super) token: Option<u64>,
    pub(super) step: Step,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Step {
    Read,
    /// Replaces the set with that version plus the element.
    Write {
        version: usize,
        element: String,
    },
}

/// A line that the server sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reply {
    Version(usize),
    Done,
    Refused,
}

/// Every set of a run.
#[derive(Debug, Default)]
pub(super) struct Sets {
    sets: BTreeMap<(SetKind, String), Set>,
    reads: usize,
}

#[derive(Debug, Default)]
struct Set {
    /// The last element and the parent of each version. Version 0 is empty, and has no entry.
    versions: Vec<(String, usize)>,
    current: usize,
    highest: u64,
}

impl Sets {
    pub(super) fn answer(&mut self, request: Request) -> Reply {
        let Request { name, set: kind, token, step } = request;
        let set = self.sets.entry((kind, name)).or_default();
        if kind == SetKind::Fenced {
            // A request without a token could come from a former holder.
            let Some(token) = token.filter(|token| *token >= set.highest) else { return Reply::Refused };
            set.highest = token;
        }
        match step {
            Step::Read => {
                self.reads += 1;
                Reply::Version(set.current)
            }
            Step::Write { version, element } => {
                set.versions.push((element, version.min(set.versions.len())));
                set.current = set.versions.len();
                Reply::Done
            }
        }
    }

    pub(super) fn elements(&self, kind: SetKind) -> Vec<String> {
        let sets = self.sets.iter().filter(|((of, _), _)| *of == kind);
        sets.flat_map(|(_, set)| set.elements()).cloned().collect()
    }

    pub(super) fn reads(&self) -> usize {
        self.reads
    }
}

impl Set {
    fn elements(&self) -> impl Iterator<Item = &String> {
        let mut version = self.current;
        std::iter::from_fn(move || {
            let (element, before) = self.versions.get(version.checked_sub(1)?)?;
            version = *before;
            Some(element)
        })
    }
}
