//! Carries out the protocol on the nodes.

pub(crate) mod acquire;
pub(crate) mod core;
pub(crate) mod deadline;
pub(crate) mod dispatch;
pub(crate) mod fleet;
pub(crate) mod hold;
pub(crate) mod node_set;
pub(crate) mod period;
pub(crate) mod query;
pub(crate) mod revoke;
pub(crate) mod settings;
