//! The errors of a fleet.

use super::Action;

/// A fleet could not start, or could not perform an action.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FleetError {
    /// This kind of fleet does not support the action.
    #[error("the fleet `{fleet}` does not support the action {action:?}")]
    Unsupported { fleet: &'static str, action: Action },
    /// The operation failed.
    #[error("{node}: {detail}")]
    Failed {
        /// The node's address, or a name for the whole fleet.
        node: String,
        /// The cause and its remedy.
        detail: String,
    },
    /// This program was built without the backend that such nodes need.
    #[error("this command was built without {feature}: build it with `--features {feature}`{hint}")]
    NotBuilt { feature: &'static str, hint: &'static str },
    /// There is no Redis server program here.
    #[error("redis-server or valkey-server is not on PATH; install one, or use --fleet docker")]
    NoRedis,
    /// There is no Docker engine here.
    #[error(
        "no Docker engine answers: {detail}; install docker.io and start dockerd, or use --fleet process"
    )]
    NoDocker { detail: String },
}
