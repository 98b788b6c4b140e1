//! Clocks: servers whose wall clock is stepped and slewed, and clients whose machine sleeps.
//!
//! That no clock which goes wrong makes two holders is shown by the scenarios and the simulation.

mod machine_sleep;
mod node_clocks;
mod server_clock;
mod stopped_holder;
mod time_namespace;
