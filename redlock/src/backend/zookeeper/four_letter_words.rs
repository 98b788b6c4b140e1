//! Sends ZooKeeper's "four-letter word" admin commands, such as `srvr`. Each command uses its own
//! connection, which the server closes after the reply.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::connect::Target;
use super::state::ZooKeeperState;
use crate::backend::connection::dial::{Dialer, Stream};
use crate::backend::connection::task::within;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;
use crate::compact::join_all;
use crate::node::{Cause, Code, Finding, unreachable_advice};

/// Longer replies are cut off.
const MAX_REPLY_BYTES: u64 = 64 * 1_024;
/// How long to wait for a member that may be down. It is short, to leave time for the other
/// preflight checks.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);
/// The text by which a member without a leader is recognised in its reply.
const NOT_SERVING: &str = "not currently serving";

/// The state of a server, as reported by `srvr` on a new connection without a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    /// The server has no outstanding requests.
    Idle,
    Busy(Backlog),
    NoLeader,
    /// The connection was refused.
    Refused,
    /// The connection closed without a report, for example because of `maxClientCnxns`.
    Unknown,
    /// The server could not be reached, and did not refuse the connection either.
    Silent,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Backlog {
    pub(super) requests: u64,
    /// The id of the latest transaction that the server has applied.
    pub(super) zxid: u64,
}

impl Load {
    pub(super) fn is_serving(self) -> bool {
        matches!(self, Self::Idle | Self::Busy(_))
    }

    fn parse(text: &str) -> Self {
        if text.contains(NOT_SERVING) {
            return Self::NoLeader;
        }

        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        let requests = field("Outstanding: ").and_then(|number| number.parse().ok());
        let zxid = field("Zxid: 0x").and_then(|number| u64::from_str_radix(number, 16).ok());
        match requests.zip(zxid) {
            Some((0, _)) => Self::Idle,
            Some((requests, zxid)) => Self::Busy(Backlog { requests, zxid }),
            None => Self::Unknown,
        }
    }
}

/// Asks a server for its load. The server can answer without its disk or its leader, but this hangs
/// while the server is frozen.
pub(super) async fn load(dialer: &Dialer, target: &Target) -> Load {
    let resolved = match target.address {
        Some(address) => Ok(vec![address]),
        // Do not fall back to a cached address. A new session would need a fresh lookup too, so the
        // server is unreachable if that fails.
        None => dialer.resolve_fresh(&target.member).await,
    };
    let Ok(addresses) = resolved else { return Load::Silent };

    match dialer.open_at(&target.member, addresses).await {
        Ok((stream, _)) => load_on(stream).await,
        Err(failure) if failure.cause == Cause::Refused => Load::Refused,
        Err(failure) if failure.cause.is_reaction() => Load::Unknown,
        Err(_) => Load::Silent,
    }
}

pub(super) async fn load_on(stream: Stream) -> Load {
    exchange(stream).await.map_or(Load::Unknown, |text| Load::parse(&text))
}

/// Whether the server replies like Redis, memcached or a web server. These wait for a line ending,
/// so they appear frozen when they get a ZooKeeper session request.
pub(super) async fn speaks_other_protocol(dialer: &Dialer, member: &Endpoint) -> bool {
    let first_bytes = async {
        let (stream, _) = dialer.open(member).await.ok()?;
        let mut stream = stream.boxed();
        stream.write_all(b"srvr\r\n").await.ok()?;
        stream.flush().await.ok()?;
        stream.read_u32().await.ok().map(u32::to_be_bytes)
    };

    let Some(Some(start)) = within(&*dialer.env, dialer.access.connect_timeout / 4, first_bytes).await else {
        return false;
    };
    matches!(&start, [b'-', ..] | b"ERRO" | b"CLIE" | b"HTTP")
}

/// The version of the member with this index.
pub(super) async fn version(shared: &ZooKeeperState, member: usize) -> Result<String, String> {
    // Locks do not need the version, so only an operator's check pays for an extra TLS handshake to
    // get it.
    if shared.config.server.access.tls.is_some() && !shared.config.for_reader {
        return Err("over TLS, only `redlock doctor` asks for it".to_owned());
    }

    let member = &shared.config.server.endpoints[member];
    version_of(shared, member).await.map_err(|problem| format!("{member}: {problem}"))
}

async fn version_of(shared: &ZooKeeperState, member: &Endpoint) -> Result<String, String> {
    let timeout = shared.config.server.access.connect_timeout;
    match within(&*shared.env, timeout, send(shared, member)).await {
        Some(Ok(text)) => parse(&text),
        Some(Err(error)) => Err(error.to_string()),
        None => Err("no reply in time".to_owned()),
    }
}

/// Returns a finding for each member that is not serving. The member with the index `serving` has
/// just replied in a session, and is not asked.
pub(super) async fn absent_members(shared: &ZooKeeperState, serving: usize) -> Vec<Finding> {
    let others = shared.config.server.endpoints.iter().enumerate().filter(|&(index, _)| index != serving);
    let findings = others.map(|(_, member)| absence(shared, member));
    join_all(findings).await.into_iter().flatten().collect()
}

/// Explains why a member is not serving, with advice. Returns `None` if it is healthy.
async fn absence(shared: &ZooKeeperState, member: &Endpoint) -> Option<Finding> {
    // A TLS handshake doubles the number of round trips.
    let timeout = if shared.config.server.access.tls.is_some() { 2 * TIMEOUT } else { TIMEOUT };

    let (problem, advice) = match within(&*shared.env, timeout, send(shared, member)).await {
        Some(Ok(text)) if text.contains(NOT_SERVING) => {
            ("has not joined the others".to_owned(), "check its connection to the other members")
        }
        // A proxy in front of a dead member does this, and so does a member at its `maxClientCnxns`.
        Some(Ok(text)) if text.is_empty() => (
            "closes the connection without a reply".to_owned(),
            "check that it runs, and that this machine is below its maxClientCnxns",
        ),
        Some(Ok(_)) => return None,
        Some(Err(failure)) => (format!("does not answer: {failure}"), unreachable_advice(failure.cause)),
        None => (format!("does not answer within {timeout:?}"), unreachable_advice(Cause::Silent)),
    };
    Some(Code::MemberDown.warning(format!("its member {member} {problem}")).with_advice(advice))
}

/// Whether the member with this index says that it has no leader.
pub(super) async fn lacks_leader(shared: &ZooKeeperState, member: usize) -> bool {
    reports(shared, &shared.config.server.endpoints[member], NOT_SERVING).await
}

/// Whether the server at this address says that it belongs to no ensemble.
pub(super) async fn is_standalone(shared: &ZooKeeperState, address: SocketAddr) -> bool {
    // With TLS the client library chooses the address, so the caller's session may be at another
    // server.
    if shared.config.server.access.tls.is_some() {
        return false;
    }

    let server = Endpoint { host: address.ip().to_string(), port: address.port() };
    reports(shared, &server, "Mode: standalone").await
}

async fn reports(shared: &ZooKeeperState, server: &Endpoint, words: &str) -> bool {
    let reply = within(&*shared.env, TIMEOUT, send(shared, server)).await;
    matches!(reply, Some(Ok(text)) if text.contains(words))
}

/// Sends `srvr` on a new connection, and returns the reply.
async fn send(shared: &ZooKeeperState, member: &Endpoint) -> Result<String, Fault> {
    let (stream, _) = shared.dialer.open(member).await?;
    exchange(stream).await.map_err(|error| Fault::of_io(&error))
}

async fn exchange(stream: Stream) -> std::io::Result<String> {
    let mut stream = stream.boxed();
    stream.write_all(b"srvr").await?;
    stream.flush().await?;

    let mut reply = Vec::new();
    stream.take(MAX_REPLY_BYTES).read_to_end(&mut reply).await?;
    Ok(String::from_utf8_lossy(&reply).into_owned())
}

/// Reads the version out of a line such as `Zookeeper version: 3.8.0-5a02a05, built on ...`.
fn parse(text: &str) -> Result<String, String> {
    let line = text.lines().find_map(|line| line.strip_prefix("Zookeeper version: "));
    let version = line.and_then(|line| line.trim().split([',', '-', ' ']).next());
    match version {
        None | Some("") => Err("it does not answer `srvr` (4lw.commands.whitelist)".to_owned()),
        Some(version) => Ok(version.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_parsed_unless_refused() {
        let text = "Zookeeper version: 3.8.0-5a02a05, built on 2022-02-25 08:49 UTC\nOutstanding: 0\nMode: follower\n";
        assert_eq!(parse(text).unwrap(), "3.8.0");
        assert!(parse("srvr is not executed because it is not in the whitelist.\n").is_err());
        assert!(parse("This ZooKeeper instance is not currently serving requests\n").is_err());
    }

    #[test]
    fn load_needs_a_complete_report() {
        assert_eq!(Load::parse("Outstanding: 0\nZxid: 0x1f\n"), Load::Idle);
        assert_eq!(
            Load::parse("Outstanding: 12\nZxid: 0x1f\n"),
            Load::Busy(Backlog { requests: 12, zxid: 31 })
        );
        assert_eq!(
            Load::parse("This ZooKeeper instance is not currently serving requests\n"),
            Load::NoLeader
        );
        assert_eq!(Load::parse("Outstanding: 0"), Load::Unknown);
    }
}
