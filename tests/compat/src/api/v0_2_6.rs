//! The additions of 0.2.6.

use redlock::Working;

use super::*;

functions! {
    Held { fn working(&self) -> Option<Working>; }
    NodeError { fn needs_login(&self) -> bool; }
    Term { fn working(&self) -> Option<Working>; }
}

/// A token moves into a thread or task.
fn token_is_sendable(token: Working) -> impl Send + Sync + 'static {
    token
}
