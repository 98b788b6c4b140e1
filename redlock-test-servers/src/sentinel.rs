use std::slice;
use std::time::Duration;

use super::error::eventually;
use super::{RedisOptions, RedisServer, Reply, ServerError, TlsFiles};

/// How long a server must be silent before a sentinel considers it dead. With a shorter time,
/// servers on a busy machine would look dead.
const DOWN_AFTER: Duration = Duration::from_millis(1_000);
const REPLICAS: usize = 2;
const SENTINELS: usize = 3;

/// A Redis master with two replicas, and three sentinels that promote a replica if the master dies.
#[derive(Debug)]
pub struct RedisSentinels {
    servers: Vec<RedisServer>,
    sentinels: Vec<RedisServer>,
}

impl RedisSentinels {
    /// The name of the master in the configuration of the sentinels.
    pub const MASTER_NAME: &'static str = "mymaster";

    /// Starts all servers without passwords, and waits until the sentinels know each other and the
    /// replicas.
    ///
    /// # Errors
    /// As [`RedisServer::start`], or [`ServerError::Io`] if they do not find each other in time.
    pub fn start() -> Result<Self, ServerError> {
        Self::start_with(&RedisServer::options())
    }

    /// As [`start`](Self::start), with further options for every server, which must not set a port.
    /// The sentinels run the same program.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with(options: &RedisOptions) -> Result<Self, ServerError> {
        Self::start_all(options.clone(), None, None)
    }

    /// As [`start`](Self::start), with TLS for clients and among all servers.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with_tls(files: TlsFiles) -> Result<Self, ServerError> {
        Self::start_all(RedisServer::options().tls(files), None, None)
    }

    /// As [`start`](Self::start), with passwords for the servers and the sentinels.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with_passwords(
        password: Option<&str>,
        sentinel_password: Option<&str>,
    ) -> Result<Self, ServerError> {
        Self::start_all(RedisServer::options(), password, sentinel_password)
    }

    fn start_all(
        options: RedisOptions,
        password: Option<&str>,
        sentinel_password: Option<&str>,
    ) -> Result<Self, ServerError> {
        let among_each_other: &[&str] =
            if options.tls.is_some() { &["--tls-replication", "yes"] } else { &[] };
        let mut options =
            options.arg("--repl-diskless-sync-delay", "0").args(among_each_other.iter().copied());
        if let Some(password) = password {
            options = options.arg("--masterauth", password).arg("--requirepass", password);
        }

        let master = options.start()?;
        let host = "127.0.0.1";
        let port = master.tls_port.unwrap_or_else(|| master.port()).to_string();
        let mut servers = vec![master];
        for _ in 0..REPLICAS {
            servers.push(options.clone().args(["--replicaof", host, &port]).start()?);
        }

        eventually("the replicas follow their master", &servers[0].address(), || {
            Ok(field(&servers[0], "replication", "connected_slaves:")?.as_deref() == Some("2"))
        })?;

        let name = Self::MASTER_NAME;
        let mut lines = vec![
            format!("sentinel monitor {name} {host} {port} 2"),
            format!("sentinel down-after-milliseconds {name} {}", DOWN_AFTER.as_millis()),
            format!("sentinel failover-timeout {name} 4000"),
            format!("sentinel parallel-syncs {name} {REPLICAS}"),
        ];
        if let Some(password) = password {
            lines.push(format!("sentinel auth-pass {name} {password}"));
        }
        if let Some(password) = sentinel_password {
            lines.push(format!("sentinel sentinel-pass {password}"));
        }

        let mut options =
            RedisOptions::sentinel(lines.join("\n"), &options).args(among_each_other.iter().copied());
        if let Some(password) = sentinel_password {
            options = options.arg("--requirepass", password);
        }

        let sentinels = (0..SENTINELS).map(|_| options.start()).collect::<Result<Vec<_>, _>>()?;
        let all = Self { servers, sentinels };
        all.introduce_sentinels(&port);
        all.wait_until_complete()?;
        Ok(all)
    }

    /// The addresses of the sentinels, in order.
    pub fn sentinel_addresses(&self) -> Vec<String> {
        self.sentinels.iter().map(RedisServer::address).collect()
    }

    /// The TLS addresses of the sentinels, in order. Empty without TLS.
    pub fn sentinel_tls_addresses(&self) -> Vec<String> {
        self.sentinels.iter().filter_map(RedisServer::tls_address).collect()
    }

    /// The sentinel at `index`, counted from 0.
    ///
    /// # Panics
    /// If the index is out of range.
    pub fn sentinel(&self, index: usize) -> &RedisServer {
        &self.sentinels[index]
    }

    /// All servers. The first one was the master at the start.
    pub fn servers(&self) -> slice::Iter<'_, RedisServer> {
        self.servers.iter()
    }

    /// The server at `index`, counted from 0. The first one was the master at the start.
    ///
    /// # Panics
    /// If the index is out of range.
    pub fn server(&self, index: usize) -> &RedisServer {
        &self.servers[index]
    }

    /// The master, according to all sentinels that reply. `None` if they disagree.
    pub fn master(&self) -> Option<&RedisServer> {
        let mut ports: Vec<_> = self.sentinels.iter().filter_map(master_port).collect();
        ports.dedup();
        let [port] = ports.as_slice() else { return None };
        self.servers.iter().find(|server| server.port() == *port)
    }

    /// Makes the sentinels promote a replica although the master is alive. The master becomes a
    /// replica.
    ///
    /// # Errors
    /// As [`RedisServer::command`].
    pub fn fail_over(&self) -> Result<(), ServerError> {
        self.sentinels[0].command(&["SENTINEL", "FAILOVER", Self::MASTER_NAME]).map(drop)
    }

    /// Tells each sentinel of the others, as their first announcements would after 2 s. Errors are
    /// ignored, because those announcements still follow. Redis 6.0 has no `SENTINEL MYID`.
    fn introduce_sentinels(&self, master_port: &str) {
        for sentinel in &self.sentinels {
            let Ok(Reply::Text(id)) = sentinel.command(&["SENTINEL", "MYID"]) else { return };
            let port = sentinel.tls_port.unwrap_or_else(|| sentinel.port());
            let hello = format!("127.0.0.1,{port},{id},0,{},127.0.0.1,{master_port},0", Self::MASTER_NAME);

            for other in self.sentinels.iter().filter(|other| other.port() != sentinel.port()) {
                let _ = other.command(&["PUBLISH", "__sentinel__:hello", &hello]);
            }
        }
    }

    /// Waits until a failover can succeed.
    fn wait_until_complete(&self) -> Result<(), ServerError> {
        let master = &self.servers[0];
        eventually("the replicas are online", &master.address(), || {
            let info = master.command(&["INFO", "replication"])?;
            Ok(info.text().unwrap_or_default().matches("state=online").count() == REPLICAS)
        })?;

        for sentinel in &self.sentinels {
            eventually("it knows all others", &sentinel.address(), || {
                let known = sentinel.command(&["SENTINEL", "MASTER", Self::MASTER_NAME])?.texts();
                let replicas = value_of(&known, "num-slaves");
                let other_sentinels = value_of(&known, "num-other-sentinels");
                Ok(replicas == Some("2") && other_sentinels == Some("2"))
            })?;
            eventually("it has reached all others", &sentinel.address(), || {
                Ok(all_have(sentinel, "REPLICAS", "master-link-status", "ok")?
                    && all_have(sentinel, "SENTINELS", "flags", "sentinel")?)
            })?;
        }
        Ok(())
    }
}

/// Whether the field `name` has this value in each entry of one of a sentinel's lists.
fn all_have(sentinel: &RedisServer, list: &str, name: &str, value: &str) -> Result<bool, ServerError> {
    let Reply::Array(entries) = sentinel.command(&["SENTINEL", list, RedisSentinels::MASTER_NAME])? else {
        return Ok(false);
    };
    Ok(entries.iter().all(|entry| value_of(&entry.texts(), name) == Some(value)))
}

/// The port of the master that this sentinel names. `None` if it does not reply.
fn master_port(sentinel: &RedisServer) -> Option<u16> {
    let command = ["SENTINEL", "get-master-addr-by-name", RedisSentinels::MASTER_NAME];
    let host_and_port = sentinel.command(&command).ok()?.texts();
    host_and_port.get(1)?.parse().ok()
}

/// Finds a value in a list of alternating names and values.
fn value_of<'a>(pairs: &'a [String], name: &str) -> Option<&'a str> {
    let pair = pairs.chunks(2).find(|pair| pair[0] == name)?;
    Some(&pair[1])
}

/// The value after `name` in a server's INFO. `name` must end with a colon.
pub(super) fn field(server: &RedisServer, section: &str, name: &str) -> Result<Option<String>, ServerError> {
    let info = server.command(&["INFO", section])?;
    let value = info.text().and_then(|info| info.lines().find_map(|line| line.strip_prefix(name)));
    Ok(value.map(|value| value.trim().to_owned()))
}
