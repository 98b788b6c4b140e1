//! Other people's programs under the tool.

mod errors;
mod evidence;
mod libraries;
mod postgres;
mod processes;
mod rules;
mod run;
