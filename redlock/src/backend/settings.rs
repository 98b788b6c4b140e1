//! Parses the addresses and URLs of servers, and explains mistakes in them.

pub(crate) mod config_error;
pub(crate) mod endpoint;
pub(crate) mod server_config;
pub(crate) mod typos;
pub(crate) mod url;
