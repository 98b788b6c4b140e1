//! Compares the metrics, events and spans on real servers with the tables of `docs/monitoring.md`.

mod journal;
mod once;
mod page;
mod recorder;
mod scenarios;
mod stage;
mod tables;
