//! Leader election: what candidates, leaders and observers are told, on virtual time.
//!
//! That nobody leads beside another one, and that epochs rise, is shown by the scenarios and the simulation.

mod campaigns;
mod failover;
mod fixture;
mod health;
mod heartbeats;
mod observers;
mod running;
