//! Locks over several groups of nodes: the assignment of names, and changes of groups without two
//! holders.

mod change;
mod choice;
mod errors;
mod two_groups;
mod world;
