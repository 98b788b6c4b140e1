//! Finds the programs that tests call by name.

use std::env;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

/// Has `redis-server` and `redis-cli`, which run Valkey's programs.
const VALKEY_AS_REDIS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/valkey-as-redis");

/// A value for `PATH` that begins with the folder of `built_program`.
///
/// A script then calls that program by name, so its path needs no quoting.
pub fn path_with(built_program: impl AsRef<Path>) -> OsString {
    let mut path =
        built_program.as_ref().parent().expect("the program is in a folder").as_os_str().to_owned();
    path.push(":");
    path.push(own_path());
    path
}

/// Extends a value for `PATH`, so that Redis's programs are also found on a machine with only
/// Valkey.
pub fn with_redis_names(mut path: OsString) -> OsString {
    path.push(":");
    path.push(VALKEY_AS_REDIS);
    path
}

/// A command for `redis-cli`, or else for `valkey-cli`.
pub fn redis_cli() -> Command {
    let mut command = Command::new("redis-cli");
    command.env("PATH", with_redis_names(own_path()));
    command
}

fn own_path() -> OsString {
    env::var_os("PATH").expect("PATH is set")
}
