//! Settings, servers and files that cannot be used: a typed error that names what is wrong, and no
//! panic.

mod files;
mod servers;
mod settings;

use futures::executor::block_on;
use redlock::{BuildError, LocksBuilder};
use redlock_testkit::support::patient;

fn refused(builder: LocksBuilder) -> BuildError {
    block_on(builder.build()).unwrap_err()
}

fn urls<const N: usize>(urls: [&str; N]) -> LocksBuilder {
    patient().restart_guard(false).nodes(urls)
}
