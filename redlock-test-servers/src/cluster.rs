use std::slice;

use super::error::eventually;
use super::sentinel::field;
use super::{RedisOptions, RedisServer, ServerError};

const SLOTS: u32 = 16_384;

/// A Redis Cluster. The masters share the slots evenly, in order. The first master can have a
/// replica.
#[derive(Debug)]
pub struct RedisCluster {
    masters: Vec<RedisServer>,
    replica: Option<RedisServer>,
}

impl RedisCluster {
    /// Starts a Cluster with this many masters, and waits until it serves all slots. Failovers need
    /// at least three masters.
    ///
    /// # Errors
    /// As [`RedisServer::start`], or [`ServerError::Io`] if the masters do not find each other in
    /// time.
    pub fn start(masters: usize) -> Result<Self, ServerError> {
        Self::start_with(masters, &RedisServer::options())
    }

    /// As [`start`](Self::start), with further options for every server. They must not set a port.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with(masters: usize, options: &RedisOptions) -> Result<Self, ServerError> {
        let options = member(options);
        let masters = (0..masters).map(|_| options.start()).collect::<Result<Vec<_>, _>>()?;

        let count = u32::try_from(masters.len()).unwrap_or(1);
        for (index, server) in (0..).zip(&masters) {
            let slots = (SLOTS * index / count..SLOTS * (index + 1) / count).map(|slot| slot.to_string());
            let mut command = vec!["CLUSTER".to_owned(), "ADDSLOTS".to_owned()];
            command.extend(slots);
            server.command(&command.iter().map(String::as_str).collect::<Vec<_>>())?;
            server.command(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()])?;
        }

        let cluster = Self { masters, replica: None };
        cluster.wait_until_complete(cluster.masters.len())?;
        Ok(cluster)
    }

    /// As [`start`](Self::start), with a replica that replaces the first master if that dies.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with_replica(masters: usize) -> Result<Self, ServerError> {
        let mut cluster = Self::start(masters)?;
        let replica = member(&RedisServer::options()).start()?;

        let id = cluster.id(0)?;
        eventually("it knows its master", &replica.address(), || {
            cluster.meet_unknown(&replica)?;
            Ok(replica.command(&["CLUSTER", "REPLICATE", &id]).is_ok())
        })?;
        eventually("it follows its master", &replica.address(), || {
            Ok(field(&replica, "replication", "master_link_status:")?.as_deref() == Some("up"))
        })?;

        cluster.replica = Some(replica);
        cluster.wait_until_complete(masters + 1)?;
        Ok(cluster)
    }

    /// The addresses of the masters, in order.
    pub fn addresses(&self) -> Vec<String> {
        self.masters.iter().map(RedisServer::address).collect()
    }

    /// The TLS addresses of the masters, in order. Empty without TLS.
    pub fn tls_addresses(&self) -> Vec<String> {
        self.masters.iter().filter_map(RedisServer::tls_address).collect()
    }

    /// The servers that were masters at the start, in the order of their slots.
    pub fn masters(&self) -> slice::Iter<'_, RedisServer> {
        self.masters.iter()
    }

    /// The master at `index`, counted from 0.
    ///
    /// # Panics
    /// If the index is out of range.
    pub fn master(&self, index: usize) -> &RedisServer {
        &self.masters[index]
    }

    /// The replica, if there is one.
    pub fn replica(&self) -> Option<&RedisServer> {
        self.replica.as_ref()
    }

    /// The slot of a key, as computed by a server.
    ///
    /// # Errors
    /// As [`RedisServer::command`].
    pub fn slot(&self, key: &str) -> Result<u32, ServerError> {
        let slot = self.masters[0].command(&["CLUSTER", "KEYSLOT", key])?.integer();
        Ok(slot.and_then(|slot| u32::try_from(slot).ok()).unwrap_or(SLOTS))
    }

    /// The index of the master that had the slot of the key at the start.
    ///
    /// # Errors
    /// As [`RedisServer::command`].
    pub fn home(&self, key: &str) -> Result<usize, ServerError> {
        let slot = self.slot(key)?;
        let count = u32::try_from(self.masters.len()).unwrap_or(1);
        let home = (0..count).find(|index| slot < SLOTS * (index + 1) / count);
        Ok(usize::try_from(home.unwrap_or(0)).unwrap_or(0))
    }

    /// Starts to migrate a slot. For missing keys, the old master now redirects clients (ASK).
    ///
    /// # Errors
    /// As [`RedisServer::command`].
    pub fn begin_migration(&self, slot: u32, from: usize, to: usize) -> Result<(), ServerError> {
        let slot = slot.to_string();
        self.masters[to].command(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &self.id(from)?])?;
        self.masters[from].command(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &self.id(to)?]).map(drop)
    }

    /// Moves the remaining keys of a slot, and completes its migration. The old master now
    /// redirects clients for all keys (MOVED).
    ///
    /// # Errors
    /// As [`RedisServer::command`].
    pub fn finish_migration(&self, slot: u32, from: usize, to: usize) -> Result<(), ServerError> {
        let slot = slot.to_string();
        let id = self.id(to)?;
        let source = &self.masters[from];
        let port = self.masters[to].port().to_string();

        for key in source.command(&["CLUSTER", "GETKEYSINSLOT", &slot, "1000"])?.texts() {
            source.command(&["MIGRATE", "127.0.0.1", &port, &key, "0", "5000"])?;
        }

        self.masters[to].command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id])?;
        source.command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id]).map(drop)
    }

    /// The keys of locks on each master, sorted.
    ///
    /// # Errors
    /// As [`RedisServer::lock_keys`].
    pub fn lock_keys(&self) -> Result<Vec<Vec<String>>, ServerError> {
        self.masters.iter().map(RedisServer::lock_keys).collect()
    }

    fn id(&self, master: usize) -> Result<String, ServerError> {
        Ok(self.masters[master].command(&["CLUSTER", "MYID"])?.text().unwrap_or_default().to_owned())
    }

    /// Lets a server meet the members that it does not list. A stall can make it drop an earlier
    /// handshake.
    fn meet_unknown(&self, server: &RedisServer) -> Result<(), ServerError> {
        let known = server.command(&["CLUSTER", "NODES"])?;
        for member in self.masters.iter().chain(&self.replica) {
            let port = member.tls_port.unwrap_or_else(|| member.port());
            let bus = format!("@{}", u32::from(port) + 10_000);
            if !known.text().unwrap_or_default().contains(&bus) {
                server.command(&["CLUSTER", "MEET", "127.0.0.1", &port.to_string()])?;
            }
        }
        Ok(())
    }

    /// Waits until every member knows all others and their slots.
    fn wait_until_complete(&self, members: usize) -> Result<(), ServerError> {
        for server in self.masters.iter().chain(&self.replica) {
            eventually("it knows all members", &server.address(), || {
                self.meet_unknown(server)?;
                self.knows_all(server, members)
            })?;
        }

        Ok(())
    }

    fn knows_all(&self, server: &RedisServer, members: usize) -> Result<bool, ServerError> {
        let expected = [
            "cluster_state:ok".to_owned(),
            format!("cluster_known_nodes:{members}"),
            format!("cluster_size:{}", self.masters.len()),
        ];
        let info = server.command(&["CLUSTER", "INFO"])?;
        let lines: Vec<_> = info.text().unwrap_or_default().lines().map(str::trim).collect();
        let is_complete = expected.iter().all(|line| lines.contains(&line.as_str()));

        let nodes = server.command(&["CLUSTER", "NODES"])?;
        let nodes = nodes.text().unwrap_or_default();
        let is_connected =
            count_lines(nodes, "handshake") == 0 && count_lines(nodes, " connected") == members;
        let knows_replica = count_lines(nodes, "slave ") == usize::from(self.replica.is_some());

        Ok(is_complete && is_connected && knows_replica)
    }
}

fn count_lines(text: &str, pattern: &str) -> usize {
    text.lines().filter(|line| line.contains(pattern)).count()
}

fn member(options: &RedisOptions) -> RedisOptions {
    // With TLS, the members must use it among themselves too. Otherwise they would not report their
    // TLS ports to clients.
    let mut options = options.clone();
    if options.tls.is_some() {
        options = options.arg("--tls-cluster", "yes");
    }

    options
        .arg("--cluster-enabled", "yes")
        .arg("--cluster-node-timeout", "2000")
        .arg("--repl-diskless-sync-delay", "0")
}
