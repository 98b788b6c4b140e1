//! Clocks: servers whose wall clock is stepped and slewed, and clients whose machine sleeps.
//!
//! The scenarios and the simulation show that a wrong clock never causes two holders.

mod node_clocks;
mod server_clock;
mod stopped_holder;
mod time_namespace;
