//! Why a connection or a request failed, before it is known on which node.

use std::io;
use std::sync::Arc;

use super::credentials::Credentials;
use crate::node::{Effect, NodeError, NodeErrorKind};

/// A [`NodeError`] without its node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Failure {
    pub(crate) kind: NodeErrorKind,
    pub(crate) effect: Effect,
    pub(crate) detail: String,
}

impl Failure {
    /// A failure that has changed nothing on the server.
    pub(crate) fn new(kind: NodeErrorKind, detail: impl Into<String>) -> Self {
        Self { kind, effect: Effect::None, detail: detail.into() }
    }

    pub(crate) fn with_effect(self, effect: Effect) -> Self {
        Self { effect, ..self }
    }

    /// The same failure; `what` says whom it concerns, or what could not be done because of it.
    pub(crate) fn about(self, what: &str) -> Self {
        Self { detail: format!("{what}: {}", self.detail), ..self }
    }

    /// Adds a likely reason if the server has refused these credentials.
    pub(crate) fn of_login(mut self, credentials: Option<&Credentials>) -> Self {
        if let (NodeErrorKind::Denied, Some(credentials)) = (self.kind, credentials) {
            self.detail = format!("{}{}", self.detail.trim_end_matches('.'), credentials.hint());
        }
        self
    }

    pub(crate) fn is_connection_refused(&self) -> bool {
        NodeError::tells_of_refusal(&self.detail)
    }

    pub(crate) fn to_error(&self, node: &Arc<str>) -> NodeError {
        let Self { kind, effect, detail } = self.clone();
        NodeError::new(node, kind, effect, detail)
    }
}

/// The text of an I/O error as part of a sentence, without its number.
pub(crate) fn io_message(error: &io::Error) -> String {
    let mut text = error.to_string();
    text.truncate(text.find(" (os error").unwrap_or(text.len()));
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    text
}
