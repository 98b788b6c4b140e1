//! Common fixtures: the binary and its configuration, directories with locks, and fleets of
//! servers.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use redlock::LocksBuilder;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::child::path_with;
pub(crate) use redlock_testkit::child::{Finished, Process, finish};
use redlock_testkit::clock_shim;
use redlock_testkit::servers::{Layout, directory_on_disk};
pub(crate) use redlock_testkit::support::eventually;
use redlock_testkit::support::{CONNECT_TIMEOUT, Certificates, NODE_TIMEOUT, patient};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

/// The longest TTL in tests that wait for a quarantine. It also limits the node timeout, so it must
/// outlast a stall.
pub(crate) const SHORT_TTL: Duration = Duration::from_secs(4);

/// The settings with which a URL names a whole Cluster.
pub(crate) const AS_CLUSTER: &str = "cluster = true\nrestartGuard = false";

/// The binary with these arguments, but without any configuration and without input.
pub(crate) fn redlock<A: AsRef<OsStr>>(arguments: impl IntoIterator<Item = A>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_redlock"));
    // The width keeps help texts from being wrapped.
    command.args(arguments).stdin(Stdio::null()).env("COLUMNS", "1000");
    command.env("PATH", path());
    command
}

/// A value for `PATH` with which a script finds the binary as `redlock`.
pub(crate) fn path() -> OsString {
    path_with(env!("CARGO_BIN_EXE_redlock"))
}

/// The keys for timeouts that outlast a stall of the machine.
pub(crate) fn timeouts() -> String {
    format!("nodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'")
}

/// The text of a configuration file with these nodes, generous timeouts, and more settings.
pub(crate) fn config(urls: &[String], settings: &str) -> String {
    format!("[lock.redlock]\nnodes = {urls:?}\n{}\n{settings}\n", timeouts())
}

/// The binary with this text in its configuration file.
pub(crate) fn with_file(text: &str, arguments: &[&str]) -> Command {
    let mut command = redlock(arguments);
    command.env("REDLOCK_CONFIG", file_with(text));
    command
}

/// The binary with a file of [`config`]. No option or variable sets the timeouts.
pub(crate) fn configured(urls: &[String], settings: &str, arguments: &[&str]) -> Command {
    with_file(&config(urls, settings), arguments)
}

/// As [`configured`], with a store's own table instead of a list of URLs.
pub(crate) fn with_table(layout: Layout, addrs: &[String], settings: &str, arguments: &[&str]) -> Command {
    let table = layout.configuration(addrs);
    with_file(&format!("{table}prefix = 'redlock'\n{}\n{settings}\n", timeouts()), arguments)
}

/// The keys with which a client trusts these certificates, and shows its own.
pub(crate) fn mutual_tls(certificates: &Certificates) -> String {
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|file| certificates.text(file));
    format!("caFile = {ca:?}\ncertFile = {cert:?}\nkeyFile = {key:?}")
}

fn file_with(text: &str) -> PathBuf {
    thread_local! {
        /// The files of one test, which are removed at its end.
        static FILES: TempDir = tempfile::tempdir().unwrap();
    }
    let (_, file) = FILES.with(|files| NamedTempFile::new_in(files)).unwrap().keep().unwrap();
    fs::write(&file, text).unwrap();
    file
}

/// An argument of `redlock nodes`. A URL with a login moves to a file.
pub(crate) fn hidden(argument: &str) -> String {
    if argument.contains('@') { format!("@{}", file_with(argument).display()) } else { argument.to_owned() }
}

/// The binary on these nodes.
pub(crate) fn at(urls: &[String], arguments: &[&str]) -> Command {
    configured(urls, "", arguments)
}

/// The binary on the nodes of a fleet.
pub(crate) fn on(fleet: &RedisFleet, arguments: &[&str]) -> Command {
    at(&fleet.urls(), arguments)
}

/// As [`at`], with [`SHORT_TTL`].
pub(crate) fn quick(urls: &[String], arguments: &[&str]) -> Command {
    configured(urls, &format!("expiration = '{SHORT_TTL:?}'\nmaxExpiration = '{SHORT_TTL:?}'"), arguments)
}

/// As [`on`], without the restart guard.
pub(crate) fn unguarded(fleet: &RedisFleet, arguments: &[&str]) -> Command {
    configured(&fleet.urls(), "restartGuard = false", arguments)
}

/// The binary with only a list of nodes, so it reads the longest TTL from them. It has the default
/// timeouts.
pub(crate) fn listed(fleet: &RedisFleet, arguments: &[&str]) -> Command {
    let mut command = redlock(arguments);
    command.env("REDLOCK_NODES", fleet.urls().join(","));
    command
}

/// Adds arguments. The password of a URL among them moves to `REDLOCK_PASSWORD`, and the last one
/// wins.
pub(crate) fn with_password_apart(mut command: Command, arguments: &[&str]) -> Command {
    for argument in arguments {
        let Some((login, address)) = argument.split_once('@') else {
            command.arg(argument);
            continue;
        };
        let (user, password) = login.rsplit_once(':').unwrap();
        command.arg(format!("{user}@{address}")).env("REDLOCK_PASSWORD", password);
    }
    command
}

/// A client in this process, with the settings of [`at`].
pub(crate) fn client(urls: &[String]) -> LocksBuilder {
    patient().nodes(urls)
}

/// A command that another program starts, such as `unshare`.
pub(crate) fn wrapped(wrapper: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(wrapper[0]);
    command.args(&wrapper[1..]).arg(inner.get_program()).args(inner.get_args()).stdin(Stdio::null());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(directory) = inner.get_current_dir() {
        command.current_dir(directory);
    }
    command
}

/// The URL of a directory. It stays one word in a list of nodes.
pub(crate) fn file_url(directory: &Path) -> String {
    format!("file://{}", directory.display()).replace(' ', "%20")
}

/// A temporary directory with locks of its own.
pub(crate) struct Sandbox {
    directory: TempDir,
}

impl Sandbox {
    pub(crate) fn new() -> Self {
        Self { directory: directory_on_disk().unwrap() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    pub(crate) fn write_program(&self, name: &str, text: &str) {
        fs::set_permissions(self.write(name, text), fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub(crate) fn nodes(&self) -> String {
        file_url(&self.path("locks"))
    }

    /// A subcommand on the locks of this directory, and with it as the working directory.
    pub(crate) fn redlock(&self, subcommand: &str, arguments: &[&str]) -> Command {
        let mut command = at(&[self.nodes()], &[subcommand]);
        command.args(arguments).current_dir(&self.directory);
        command
    }

    /// `redlock run` with options, a name and a command.
    pub(crate) fn run(&self, arguments: &[&str]) -> Command {
        self.redlock("run", arguments)
    }

    /// Whether nobody has the lock.
    pub(crate) fn is_free(&self, name: &str) -> bool {
        finish(self.run(&["-n", name, "true"])).code == Some(0)
    }
}

/// Servers that grant locks.
pub(crate) fn fleet(count: usize) -> RedisFleet {
    let fleet = RedisFleet::start(count).unwrap();
    drop(client(&fleet.urls()).init_blocking().unwrap());
    fleet
}

/// Completes a `redlock run` or `elect`, which then holds the lock `a` until its stdin is closed.
pub(crate) fn holding(mut run: Command) -> Process {
    let mut holder = Process::start(run.args(["a", "sh", "-c", "echo held; read go; exit 0"]));
    assert_eq!(holder.line(), "held");
    holder
}

pub(crate) fn set(server: &RedisServer, name: &str, value: &str) {
    server.command(&["CONFIG", "SET", name, value]).unwrap();
}

/// Lets a server evict any key, which makes it unfit for locks.
pub(crate) fn evict(server: &RedisServer) {
    set(server, "maxmemory", "100mb");
    set(server, "maxmemory-policy", "allkeys-lru");
}

pub(crate) fn info(server: &RedisServer) -> String {
    server.command(&["INFO"]).unwrap().text().unwrap().to_owned()
}

pub(crate) fn info_number(server: &RedisServer, name: &str) -> u64 {
    let info = info(server);
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap().parse().unwrap()
}

pub(crate) fn has_key(server: &RedisServer, key: &str) -> bool {
    server.command(&["EXISTS", key]).unwrap().integer() == Some(1)
}

/// The value of each server's marker.
pub(crate) fn markers(fleet: &RedisFleet) -> Vec<Option<String>> {
    let replies = fleet.iter().map(|server| server.command(&["GET", "#redlock:marker"]).unwrap());
    replies.map(|reply| reply.text().map(str::to_owned)).collect()
}

/// Grants or revokes the permission to list keys, which the user of a test server has at first.
pub(crate) fn set_scan<'a>(servers: impl IntoIterator<Item = &'a RedisServer>, is_allowed: bool) {
    for server in servers {
        server.command(&["ACL", "SETUSER", "locker", if is_allowed { "+scan" } else { "-scan" }]).unwrap();
    }
}

/// Servers for [`unguarded`] clients. Their clocks run ten times slower, so a stalled waiter keeps
/// its place in the queue.
pub(crate) fn fleet_with_slow_clocks(count: usize) -> RedisFleet {
    let fleet = RedisFleet::start_with(count, &RedisServer::options().clock_shim(clock_shim())).unwrap();
    slew_clocks(&fleet, SLOW_CLOCK_PPM);
    fleet
}

const SLOW_CLOCK_PPM: i32 = -900_000;

fn slew_clocks(fleet: &RedisFleet, rate_ppm: i32) {
    fleet.iter().for_each(|server| server.slew_clock(rate_ppm).unwrap());
}

/// Runs the clocks of a [`fleet_with_slow_clocks`] at their normal rate during `action`.
pub(crate) fn with_normal_clocks<T>(fleet: &RedisFleet, action: impl FnOnce() -> T) -> T {
    slew_clocks(fleet, 0);
    let result = action();
    slew_clocks(fleet, SLOW_CLOCK_PPM);
    result
}

/// The findings of `doctor --json`.
pub(crate) fn findings(doctor: &Finished) -> Vec<Value> {
    doctor.json()["findings"].as_array().unwrap().clone()
}

/// Checks all cases at once, which saves time if they mostly wait.
pub(crate) fn side_by_side<T: Send>(cases: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| check(case));
        }
    });
}
