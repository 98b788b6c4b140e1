//! Locks that are shared with other libraries on the same servers: rslock, and redlock-py and
//! pottery for Python.
//!
//! The Python libraries are installed from PyPI by the first run, into a directory under `target`.
//! That takes Python 3.10 or later with `venv`, and the network.
//!
//! `REDLOCK_INTEROP_TIMES=10 ./run-tests --all --test locks interop::contention`
//! takes ten times as many turns.
//!
//! # Known faults of the tested versions
//! * **rslock:** `acquire` with a `retry_count` of 1 spins. Dropping a guard releases nothing. An
//!   extension that fails deletes the lock on all nodes.
//! * **redlock-py:** it cannot extend a lock. With one server down, `lock` raises an error although
//!   it has a quorum, and its keys stay for a TTL. It releases with `EVAL`, so its ACL user also
//!   needs `+eval`.
//! * **pottery:** a release can overtake its own `SET`. The key then stays on that server. If this
//!   happens on a majority, the name is blocked until the keys expire, so keep `auto_release_time`
//!   short. It extends a lock three times at most.

mod contention;
mod exclusion;
mod mistakes;
mod python;
mod rivals;
