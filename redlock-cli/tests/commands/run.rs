//! `redlock run`, `elect` and `observe` with real commands.

mod codes;
mod elect;
mod leftovers;
mod loss;
mod outages;
mod priority;
mod probes;
mod readers;
mod retry;
mod sharing;
mod signals;
mod telemetry;
mod terminal;
