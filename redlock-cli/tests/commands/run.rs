//! `redlock run`, `elect` and `observe` with real commands.

mod checks;
mod cleanup;
mod codes;
mod conflicts;
mod elect;
mod hidden;
mod like_flock;
mod loss;
mod notify;
mod orphans;
mod outages;
mod priority;
mod probes;
mod readers;
mod retry;
mod sharing;
mod signal_table;
mod signals;
mod stopping;
mod telemetry;
mod terminal;
