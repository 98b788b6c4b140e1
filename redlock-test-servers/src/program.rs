use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use which::{which, which_in};

use super::ServerError;

const REDIS: &[&str] = &["redis-server", "valkey-server"];
const INSTALL_REDIS: &str =
    "`apt-get install redis-server`, `dnf install redis`, `apk add redis` or `brew install redis`";

/// Further directories to search, in addition to PATH.
const USUAL_DIRECTORIES: &str = "/usr/bin:/usr/sbin:/usr/local/bin:/opt/homebrew/bin";

/// Whether a `redis-server` or `valkey-server` is installed.
pub fn redis_is_installed() -> bool {
    redis().is_ok()
}

/// The path of the Redis or Valkey server program.
///
/// # Errors
/// [`ServerError::NotInstalled`] says what to install.
pub fn redis() -> Result<PathBuf, ServerError> {
    find(REDIS, INSTALL_REDIS)
}

/// Whether this server refuses to start as a member of a Cluster without TLS, as Redis does from
/// 8.12 on. Valkey and many earlier versions reject the directive that allows it.
pub(super) fn protects_cluster_bus(program: &Path) -> io::Result<bool> {
    let output = Command::new(program).arg("--version").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let Some(version) = text.strip_prefix("Redis server v=") else { return Ok(false) };

    let numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    Ok(numbers.ge([8, 12]))
}

const INSTALL_MEMCACHED: &str =
    "`apt-get install memcached`, `dnf install memcached`, `apk add memcached` or `brew install memcached`";
const INSTALL_ETCD: &str =
    "`apt-get install etcd-server`, `dnf install etcd`, `apk add etcd` or `brew install etcd`";
const INSTALL_JAVA: &str = "`apt-get install zookeeperd`, or ZooKeeper and a Java runtime";

/// The path of the memcached program.
///
/// # Errors
/// [`ServerError::NotInstalled`] says what to install.
pub fn memcached() -> Result<PathBuf, ServerError> {
    find(&["memcached"], INSTALL_MEMCACHED)
}

/// The path of the etcd program.
pub(super) fn etcd() -> Result<PathBuf, ServerError> {
    find(&["etcd"], INSTALL_ETCD)
}

/// The path of the Java runtime for ZooKeeper.
pub(super) fn java() -> Result<PathBuf, ServerError> {
    find(&["java"], INSTALL_JAVA)
}

const INSTALL_POSTGRES: &str = "`apt-get install postgresql`, `dnf install postgresql-server`, \
                                `apk add postgresql` or `brew install postgresql`";

/// The path of PostgreSQL's `initdb`. The server program is in the same directory.
pub(super) fn initdb() -> Result<PathBuf, ServerError> {
    // Debian and Homebrew keep each version in a directory that is not on PATH.
    let installed = ["/usr/lib/postgresql", "/opt/homebrew/opt", "/usr/local/opt"]
        .into_iter()
        .flat_map(|parent| Path::new(parent).read_dir().into_iter().flatten().flatten())
        .map(|version| version.path().join("bin/initdb"))
        .filter(|initdb| which(initdb).is_ok() && which(initdb.with_file_name("postgres")).is_ok());

    match installed.max() {
        Some(initdb) => Ok(initdb),
        None => find(&["initdb"], INSTALL_POSTGRES),
    }
}

fn find(programs: &'static [&'static str], install: &'static str) -> Result<PathBuf, ServerError> {
    let search = |program| which(program).or_else(|_| which_in(program, Some(USUAL_DIRECTORIES), "/")).ok();
    programs.iter().find_map(search).ok_or(ServerError::NotInstalled { programs, install })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_program_is_an_error_that_says_what_to_install() {
        let error = find(&["no-such-server-anywhere"], INSTALL_REDIS).expect_err("it is not there");
        let text = error.to_string();
        assert!(text.contains("no-such-server-anywhere"), "{text}");
        assert!(text.contains("apt-get install redis-server"), "{text}");
        assert!(text.contains("brew install redis"), "{text}");
        assert!(text.contains("Without root"), "{text}");
    }
}
