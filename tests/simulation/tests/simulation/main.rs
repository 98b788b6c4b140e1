//! Tests on virtual time. They need no server.

mod election;
mod guarded_nodes;
mod lock_on_virtual_time;
mod model;
mod seeds;
