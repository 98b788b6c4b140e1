//! The conformance suite: nodes that keep the contract pass it, on real and on virtual time, and each clause bites.

mod defects;
mod memory;
mod report;
mod stores;
mod wrong;
