//! Reads the version and the held locks of a store other than Redis.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Result, ensure};
use percent_encoding::percent_decode_str;
use redlock::Instant;
use redlock::testing::servers::{MemcachedServer, ZooKeeperEnsemble};
use redlock_testkit::servers::Servers;

use crate::fleet::text::is_lock_key;

/// The program of the servers, and its version.
pub(super) fn program(store: &Servers) -> Result<String> {
    Ok(match store {
        Servers::Memcached(servers) => {
            let reply = servers[0].talk("version\r\n", "\r\n")?;
            format!("memcached {}", version(&reply, "VERSION ", '\r'))
        }
        Servers::Etcd(ensemble) => {
            let status = ensemble.ask("maintenance/status", "{}")?;
            format!("etcd {}", version(&status, "\"version\":\"", '"'))
        }
        Servers::ZooKeeper(ensemble) => {
            let status = ensemble.member(0).word("srvr")?;
            format!("zookeeper {}", version(&status, "Zookeeper version: ", '-'))
        }
        _ => "files of this machine".to_owned(),
    })
}

fn version<'a>(reply: &'a str, label: &str, end: char) -> &'a str {
    reply.split_once(label).and_then(|(_, rest)| rest.split(end).next()).unwrap_or("unknown")
}

/// The sorted keys of a node's locks under this prefix.
pub(super) fn lock_keys(store: &Servers, node: usize, prefix: &str) -> Result<Vec<String>> {
    let mut keys = match store {
        Servers::Memcached(servers) => memcached_keys(&servers[node])?,
        // All members of an ensemble have the same keys, so they are listed only for the first.
        _ if node > 0 => Vec::new(),
        Servers::Etcd(ensemble) => ensemble.keys()?,
        Servers::ZooKeeper(ensemble) => return lock_znodes(ensemble, prefix),
        _ => held_keys(Path::new(&store.addresses()[0]))?,
    };

    keys.retain(|key| is_lock_key(key, prefix));
    keys.sort_unstable();
    Ok(keys)
}

fn memcached_keys(server: &MemcachedServer) -> Result<Vec<String>> {
    // Each line is an unexpired item: `key=KEY exp=...`.
    let dump = server.talk("lru_crawler metadump all\r\n", "END\r\n")?;
    ensure!(dump.ends_with("END\r\n"), "it does not list its keys: {}", dump.trim());

    let keys = dump.lines().filter_map(|line| line.strip_prefix("key=")?.split(' ').next());
    Ok(keys.map(|key| percent_decode_str(key).decode_utf8_lossy().into_owned()).collect())
}

/// Locks are ephemeral znodes, and the library's internal ones are persistent.
fn lock_znodes(ensemble: &ZooKeeperEnsemble, prefix: &str) -> Result<Vec<String>> {
    let mut paths = ensemble.ephemerals()?;

    // The other ephemeral znodes belong to waiters and sessions.
    paths.retain(|path| path.starts_with(&format!("/{prefix}/")) && path.ends_with("/lock"));
    Ok(paths)
}

fn held_keys(directory: &Path) -> io::Result<Vec<String>> {
    let mut keys = Vec::new();

    // Each boot has a folder, with a file for each lock.
    for folder in fs::read_dir(directory)?.flatten() {
        match fs::read_dir(folder.path().join("locks")) {
            Ok(files) => keys.extend(files.flatten().filter_map(|file| held_key(&file.path()))),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(keys)
}

/// The key of a lock whose record has an owner, and a TTL that has not ended.
fn held_key(record: &Path) -> Option<String> {
    let text = fs::read_to_string(record).ok()?;
    let ends: u64 = field(&text, "ends")?.parse().ok()?;
    let has_owner = field(&text, "owner")?.chars().any(|digit| digit != '-');
    if !has_owner || ends <= Instant::now().as_nanos() {
        return None;
    }

    field(&text, "name").map(str::to_owned)
}

/// The value of a record's line `LABEL VALUE`.
fn field<'a>(record: &'a str, label: &str) -> Option<&'a str> {
    record.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix(' '))
}
