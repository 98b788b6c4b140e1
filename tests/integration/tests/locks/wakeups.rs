//! Waiters on real servers are notified of any client's release, and poll if notifications are
//! unavailable.

mod faults;
mod first_wait;
mod handovers;
mod queue;
mod rejoining;
mod release;
mod watched;
