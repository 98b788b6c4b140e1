//! The public API: locks, guards, elections, groups of nodes, and their builders.

pub mod blocking;
pub(crate) mod builder;
pub(crate) mod cancel;
pub(crate) mod election;
pub(crate) mod error;
pub(crate) mod groups;
pub(crate) mod guard;
pub(crate) mod holder_text;
pub(crate) mod inspector;
pub(crate) mod lock;
pub(crate) mod locks;
pub(crate) mod node_set;
pub mod preflight;
pub(crate) mod process_default;
mod repeat;
pub(crate) mod revoke;
mod scope;
pub(crate) mod semaphore;
pub(crate) mod step;
mod stop;
pub(crate) mod supervision;
#[cfg(feature = "config")]
pub(crate) mod variables;
pub(crate) mod working;
