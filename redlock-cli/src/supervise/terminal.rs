//! Shares one terminal between the caller's process group and the command's, so that both act as
//! one job.

pub(super) mod callers;
pub(super) mod listener;
pub(super) mod loan;
pub(super) mod pipeline;
