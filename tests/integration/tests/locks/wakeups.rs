//! Waiters on real servers are notified of any client's release, and poll if notifications are unavailable.

mod faults;
mod queue;
mod release;
mod watched;
