//! The commands as people and programs run them: the real binary on real servers.
#![allow(clippy::unwrap_used, clippy::panic)] // Clippy's allowance for tests does not reach their helpers.
#![cfg_attr(not(linux_side), allow(dead_code, unused_imports, reason = "the tests that need Linux use them"))]

mod acl_log;
mod addresses;
mod advice;
mod cold_start;
mod demo;
mod demo_view;
mod directories;
mod doctor;
mod doctor_ignore;
mod doctor_screen;
mod doctor_try;
mod due;
mod findings;
mod first_list;
mod full_directory;
mod hints;
mod init;
mod init_scans;
mod json;
mod list;
mod long_keys;
mod man;
mod messages;
mod migrating;
mod new_ensembles;
mod node_states;
mod nodes;
mod periods;
mod processes;
mod queries;
mod refusals;
mod restart_cost;
mod revoke;
mod round_trips;
mod run;
mod schemes;
mod sentinel;
mod source;
mod spellings;
mod status;
mod stores;
mod support;
mod terminal;
mod text;
mod wait;

redlock_testkit::prepare_environment!();
