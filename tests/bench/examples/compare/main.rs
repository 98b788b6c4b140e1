//! Runs seven lock libraries against several kinds of faults, and prints the table of
//! `tests/chaos/README.md`.
//!
//! ```sh
//! cargo run -p redlock-bench --example compare -- table --write tests/chaos/README.md
//! ```
//!
//! One executable has three roles: it makes the table, it is the clients in Rust, and it is the tool.

mod clients;
mod table;

use std::env;
use std::error::Error;
use std::process::ExitCode;

use clap::Parser as _;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<ExitCode> {
    match env::args().nth(1).as_deref() {
        Some("table") => table::run(&table::Options::parse_from(env::args().skip(1)))?,
        Some("redlock") => clients::redlock()?,
        Some("rslock") => clients::rslock()?,
        Some("redissun") => clients::redissun()?,
        _ => return Ok(redlock_chaos::command::main()),
    }
    Ok(ExitCode::SUCCESS)
}
