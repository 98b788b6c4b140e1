//! The nodes of one `Locks`: which of them may vote, and the upkeep of their markers.
//!
//! - [`driver`] has the nodes, and all that is known about them.
//! - [`voting`] decides whether a server may vote, and whether a reply counts.
//! - [`monitor`] writes markers and [`roster`]s. It begins and ends quarantines, and watches the
//!   clocks.
//! - [`start`] and [`connecting`] wait for nodes. [`requests`] contacts them outside of rounds.
//! - [`report`], [`readiness`] and [`round_log`] record why nodes do not grant.
//!
//! This layer may use `dispatch`. It does not know about individual leases or callers: it can only
//! renew or end all leases.

mod connecting;
mod driver;
pub(crate) mod monitor;
pub(crate) mod readiness;
pub(crate) mod release_hold;
pub(crate) mod report;
mod requests;
pub(super) mod roster;
pub(crate) mod round_log;
pub(crate) mod start;
pub(crate) mod voting;

pub(crate) use driver::{AllLeases, Driver, IndexedReply, LongDelay, vote_of};
pub(crate) use requests::NameList;
pub(crate) use voting::checked_processes::{CheckState, Probed};
pub(crate) use voting::replies::{QueryValidator, RejectedReply, ReplyStatus, count_validated};
