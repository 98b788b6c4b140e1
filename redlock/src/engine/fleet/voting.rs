//! Decides whether a server may vote, and whether a reply counts.
//!
//! The rules are in `protocol::safety`. This folder gathers their evidence and keeps their results.
//! It never writes markers.
//!
//! | a grant counts only if | evidence | rule |
//! |---|---|---|
//! | the server process has safe settings | [`examine`] reads them, [`checked_processes`] records the result | `assess`, `process` |
//! | the server has not begun to evict keys since, or the grant is a renewal | [`rechecks`] repeats the examination | `eviction` |
//! | its marker shows a member of this fleet | [`verdicts`] probes it, [`restart_guard`] records that | `verdict` |
//! | its clock is trusted | [`restart_guard`] | `clocks` |
//! | no other address has counted the same server | [`replies`] | `validate_reply` |
//!
//! [`replies`] applies all five to each grant, and [`rejected`] reports one that fails. [`vetting`]
//! checks the settings and the marker in the background whenever a reply shows a new server. A node
//! in quarantine refuses new locks by itself.

mod awaiting;
pub(super) mod checked_processes;
pub(crate) mod examine;
pub(crate) mod rechecks;
pub(super) mod rejected;
pub(crate) mod rejection;
pub(super) mod replies;
pub(crate) mod restart_guard;
mod verdicts;
pub(crate) mod vetting;
