//! Other people's programs under the tool.

mod errors;
mod libraries;
mod postgres;
mod processes;
mod rules;
mod run;
