//! Locks that are shared with other libraries on the same servers: rslock, and redlock-py and pottery for Python.
//!
//! The Python libraries are installed from PyPI by the first run, into a directory under `target`. That takes Python 3.10 or
//! later with `venv`, and the network.
//!
//! `REDLOCK_INTEROP_TIMES=10 cargo nextest run -p redlock-integration --all-features --test locks --run-ignored all interop::contention` takes ten times as
//! many turns.

mod contention;
mod exclusion;
mod mistakes;
mod python;
mod rivals;
