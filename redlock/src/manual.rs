//! Documentation of topics that span the whole API. These modules do not contain any code.
//!
//! The rest of the manual is in the `docs` folder of this crate's package and repository:
//!
//! | page | topic |
//! |---|---|
//! | `docs/guide.md` | recipes by task |
//! | `docs/elections.md` | leader election |
//! | `docs/shared-locks.md` | readers and writers |
//! | `docs/fencing.md` | protecting data with fencing tokens |
//! | `docs/guarantees.md` | the guarantees and their conditions |
//! | `docs/choosing.md` | choosing a store |
//! | `docs/migrating.md` | replacing another Redis lock |
//! | `docs/configuration.md` | settings, cargo features and permissions |
//! | `docs/store-tables.md` | configuration tables for Sentinel and other single stores |
//! | `docs/operations.md` | setting up and maintaining the servers |
//!
//! # Auditing
//! `src/protocol/safety/` contains most of the rules that prevent two holders, as pure code without
//! I/O. The backends contain the others, such as the Lua scripts and the matching of replies to
//! requests. Start with the [audit guide], which lists each rule's function, switch and test, and
//! the other files to read.
//!
//! [audit guide]: ../../src/redlock/protocol/safety.rs.html

pub mod cancellation;
pub mod errors;
pub mod observability;
pub mod other_libraries;
pub mod platforms;
pub mod stores;
pub mod threads;
pub mod waiting;
