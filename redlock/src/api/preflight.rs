//! Checks the nodes before locks rely on them: what was found, how bad it is, and what to do about it.
//!
//! [`LocksBuilder::build`](crate::LocksBuilder::build) checks once, and refuses nodes on which locks can get
//! lost. [`Locks::preflight`](crate::Locks::preflight) checks at any time. A setting that could not be read
//! is reported as *unknown*, never as good. The page `docs/configuration.md` lists all checks.

pub use crate::engine::fleet::voting::preflight::{Report, RestartCost, RestartEffect};
pub use crate::node::{Finding, FindingKind, Persistence, Severity};
