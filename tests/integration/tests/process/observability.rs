//! Compares the metrics, events and spans with the tables of `redlock/src/manual/monitoring.md`.

mod clean_ups;
mod closed;
mod example;
mod journal;
mod once;
mod outages;
mod page;
mod recorder;
mod rounds;
mod scenarios;
mod simulated;
mod stage;
mod tables;
