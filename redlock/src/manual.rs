//! Documentation of topics that span the whole API. These modules do not contain any code.
//!
//! The rest of the manual is in the `docs` folder of this crate's package and repository:
//!
//! | page | topic |
//! |---|---|
//! | `docs/guide.md` | using the library, by task |
//! | `docs/elections.md` | leader election |
//! | `docs/fencing.md` | protecting data with fencing tokens |
//! | `docs/guarantees.md` | the guarantees and their conditions |
//! | `docs/stores.md` | choosing a store |
//! | `docs/migrating.md` | replacing another Redis lock |
//! | `docs/configuration.md` | settings, cargo features and permissions |
//! | `docs/operations.md` | setting up and maintaining the servers |
//! | `docs/runbook.md` | monitoring, alerts and errors |
//! | `docs/upgrading.md` | moving to a new release |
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
#[doc = include_str!("manual/hosting.md")]
pub mod hosting {}
#[doc = include_str!("manual/monitoring.md")]
pub mod monitoring {}
pub mod observability;
pub mod other_libraries;
pub mod platforms;
#[doc = include_str!("manual/sentinel.md")]
pub mod sentinel {}
#[doc = include_str!("manual/store_tables.md")]
pub mod store_tables {}
pub mod stores;
pub mod threads;
pub mod waiting;
