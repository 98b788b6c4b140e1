//! Connections to servers: opening them, keeping them, and noticing that they have died.

#[cfg(feature = "_server")]
pub(crate) mod addresses;
#[cfg(feature = "_server")]
pub(crate) mod dial;
pub(crate) mod dispatch;
#[cfg(test)]
#[cfg(feature = "_server")]
pub(crate) mod fixture;
pub(crate) mod forming;
pub(crate) mod helper_threads;
#[cfg(test)]
pub(crate) mod misorder;
#[cfg(feature = "_server")]
pub(crate) mod reconnect;
#[cfg(feature = "_server")]
pub(crate) mod silence;
pub(crate) mod task;
