//! Leader election on virtual time, as candidates, leaders and observers see it.
//!
//! The scenarios and the simulation show that leaders never overlap, and that epochs rise.

mod campaigns;
mod durations;
mod ends;
mod failing_work;
mod failover;
mod fixture;
mod health;
mod heartbeats;
mod observers;
mod pauses;
mod running;
mod standbys;
mod steps;
mod stop_requests;
mod working;
