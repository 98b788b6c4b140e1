//! Small value types, each validated when it is created.

pub(crate) mod damage;
mod error_debug;
mod fencing_token;
mod mark;
mod marker;
mod name;
pub(crate) mod owner;
mod owner_token;
mod period;
mod readable;
mod roster;
#[cfg(feature = "serde")]
mod serialization;
pub(crate) mod slot;
#[cfg(test)]
mod tests;
mod time;

pub(crate) use error_debug::debug_as_message;
pub use fencing_token::{FencingToken, InvalidToken};
pub use mark::{Mark, MarkRequest};
pub use marker::{Incarnation, Marker, MemoryStatus, NodeSetConfig, Stage};
pub use name::{InvalidName, LockName};
pub use owner::OwnerId;
pub use owner_token::OwnerToken;
pub(crate) use period::PeriodLoss;
pub use period::PeriodRecord;
pub use readable::Readable;
pub(crate) use readable::shortened;
pub(crate) use roster::{Members, Roster};
pub use time::{Instant, InvalidTtl, Ttl};
pub(crate) use time::{micros, millis_up, nanos};
