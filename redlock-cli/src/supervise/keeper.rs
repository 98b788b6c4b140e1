//! The process that holds the lock. It runs outside of the caller's process group, so it renews the lock of a suspended job.

mod by_name;
mod front_link;
mod job;
mod lease;
mod recipients;
mod stop;
mod supervisor;

pub(crate) use front_link::FrontLink;
pub(crate) use job::{Job, program_name};
pub(crate) use supervisor::{EndReason, Outcome};
