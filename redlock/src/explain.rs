//! Puts decisions into words: findings, advice, and the texts of errors.
//!
//! Nothing here can give a node a vote, or a caller a lock. The protocol and the engine do not import
//! this module, so an audit can leave it out.

mod mismatch;
pub(crate) mod node_status;
pub(crate) mod preflight;
mod readiness;
