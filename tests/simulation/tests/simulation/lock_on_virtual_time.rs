//! The guarantees for callers, on virtual time. Every wait is exact, and nothing sleeps.
//!
//! The simulation shows mutual exclusion under faults.

mod answers;
mod deploys;
mod expiring;
mod forcing;
mod handoff;
mod holding;
mod interrupted;
mod late_polls;
mod least_time;
mod long_steps;
mod many_names;
mod overload;
mod periods;
mod priority;
mod races;
mod reasons;
mod reconnect;
mod rejoining;
mod retrying;
mod revoking;
mod schedules;
mod semaphore;
mod several;
mod shared;
mod strays;
mod suspends;
mod wait_queue;
mod waiting;
mod working;
