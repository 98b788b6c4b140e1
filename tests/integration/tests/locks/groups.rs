//! Locks over several groups of nodes: who has which name, and how groups change without two holders.

mod change;
mod choice;
mod errors;
mod ledger;
mod two_groups;
mod world;
