//! Who waits for a lock on real servers is told when it becomes free, whoever frees it, and polls where it cannot be told.

mod faults;
mod queue;
mod release;
mod watched;
