//! The client of the libraries for Python, in a process of its own.

use std::path::Path;
use std::process::Command;

use redlock::testing::servers::RedisFleet;
use redlock_testkit::child::Process;
use redlock_testkit::python;

const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/locks/interop/client.py");

/// Starts the Python client with the arguments `what`, followed by the servers. The script
/// describes them.
pub(crate) fn start(what: &[&str], fleet: &RedisFleet) -> Process {
    let interpreter = python::interpreter(Path::new(env!("CARGO_TARGET_TMPDIR")));
    let interpreter = interpreter.unwrap_or_else(|error| panic!("{error}"));
    Process::start(Command::new(interpreter).arg(CLIENT).args(what).args(fleet.admin_urls()))
}
