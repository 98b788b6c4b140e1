//! A server that was stopped runs, when it goes on, what has queued up: nothing of that may take a lock for a client that
//! has given up, and every release of it must count.
//!
//! The scenario `delayed-request` has the client die meanwhile; chaos has clients contend while servers stop and go on.

mod one_node;
mod quorum;
mod stopped;

/// What becomes of a client's connection while its server stands still.
#[derive(Debug, Clone, Copy)]
enum Line {
    /// It is still up when the server goes on.
    Kept,
    /// The library has closed it, because requests waited and nothing was answered for a second.
    GivenUp,
}
