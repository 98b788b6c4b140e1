//! Other people's programs under the tool.

mod bugs;
mod containers;
mod errors;
mod evidence;
mod libraries;
mod postgres;
mod processes;
mod rules;
mod run;
mod sentinel;
