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
    /// The versions from 1 on. Version 0 is empty, and has no entry.
    versions: Vec<Version>,
    current: usize,
    highest_token: u64,
}

/// The content of a set: an earlier version plus one element.
#[derive(Debug)]
struct Version {
    parent: usize,
    element: String,
}

impl Sets {
    pub(super) fn answer(&mut self, request: Request) -> Reply {
        let Request { name, set: kind, token, step } = request;
        let set = self.sets.entry((kind, name)).or_default();

        if kind == SetKind::Fenced {
            // A request without a token could come from a former holder.
            let Some(token) = token else { return Reply::Refused };
            if token < set.highest_token {
                return Reply::Refused;
            }

            set.highest_token = token;
        }

        match step {
            Step::Read => {
                self.reads += 1;
                Reply::Version(set.current)
            }
            Step::Write { version, element } => {
                // The elements that were added after `version` are lost here.
                let parent = version.min(set.versions.len());
                set.versions.push(Version { parent, element });
                set.current = set.versions.len();
                Reply::Done
            }
        }
    }

    pub(super) fn elements(&self, kind: SetKind) -> Vec<String> {
        let sets = self.sets.iter().filter(|((set_kind, _), _)| *set_kind == kind);
        sets.flat_map(|(_, set)| set.elements()).collect()
    }

    pub(super) fn reads(&self) -> usize {
        self.reads
    }
}

impl Set {
    /// The elements of the current version, newest first.
    fn elements(&self) -> Vec<String> {
        let mut elements = Vec::new();
        let mut number = self.current;

        while number > 0 {
            let version = &self.versions[number - 1];
            elements.push(version.element.clone());
            number = version.parent;
        }
        elements
    }
}
