//! What callers of a lock are promised, on virtual time: every wait is exact, and nothing sleeps.
//!
//! That nobody holds what somebody else holds, whatever happens, is shown by the simulation.

mod answers;
mod handoff;
mod holding;
mod interrupted;
mod least_time;
mod overload;
mod periods;
mod priority;
mod races;
mod revoking;
mod semaphore;
mod several;
mod shared;
mod wait_queue;
mod waiting;
