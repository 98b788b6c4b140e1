//! What the library tells operators, on real servers: metrics, events and spans, against the tables of `docs/monitoring.md`.

mod journal;
mod once;
mod page;
mod recorder;
mod scenarios;
mod stage;
mod tables;
