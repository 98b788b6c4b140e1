//! Parses and formats the `host:port` addresses of servers.

use std::collections::HashSet;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use super::config_error::StoreConfigError;
use super::typos;

/// A host and a port.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Endpoint {
    /// A name or an IP address, IPv6 without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// The most addresses in the list of one node. A client may contact all of them at once.
pub(crate) const MAX_LISTED: usize = 1_000;

/// The error message for an address without a host.
const MISSING_HOST: &str = "the host is missing";

impl Endpoint {
    /// Reads `host`, `host:port`, `[IPv6]` or `[IPv6]:port`. The host becomes lower case, so that
    /// one server has one spelling.
    ///
    /// The error never quotes the input, which may contain a password.
    pub(crate) fn parse(text: &str, default_port: u16) -> Result<Self, &'static str> {
        let text = typos::trim(text);
        if text.contains([',', ';', ' ', '\n']) {
            return Err(typos::SEVERAL);
        }

        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => split_ipv6_host(rest)?,
            None => split_plain_host(text)?,
        };
        let port = if port.is_empty() { default_port } else { parse_port(port)? };

        Ok(Self { host, port })
    }

    /// Whether the host is a name, and not an IP address.
    pub(crate) fn is_name(&self) -> bool {
        self.host.parse::<IpAddr>().is_err()
    }

    /// Validates an address that one server reports for another. Returns `None` if the host or port
    /// is invalid.
    pub(crate) fn from_server(host: &str, port: u64) -> Option<Self> {
        let port = u16::try_from(port).ok()?;
        if port == 0 || !is_host(host) {
            return None;
        }

        Some(Self { host: host.to_ascii_lowercase(), port })
    }

    /// Parses a list of endpoints, which must not be empty, too long, or contain duplicates. `of` names
    /// the kind of servers for an error.
    pub(crate) fn parse_list(
        texts: impl IntoIterator<Item: AsRef<str>>,
        default_port: u16,
        of: &'static str,
    ) -> Result<Vec<Self>, StoreConfigError> {
        let mut endpoints = Vec::new();
        let mut known = HashSet::new();

        for (number, text) in (1..).zip(texts) {
            if number > MAX_LISTED {
                return Err(StoreConfigError::TooManyAddresses { of });
            }

            let refused = |reason| StoreConfigError::Address { number, of, reason };
            let endpoint = Self::parse(text.as_ref(), default_port).map_err(|reason| {
                let login = if text.as_ref().contains('@') { ", without user and password" } else { "" };
                refused(format!("{reason}; expected host, host:port or [IPv6]:port{login}"))
            })?;
            if !known.insert(endpoint.clone()) {
                return Err(refused(format!("{endpoint} appears twice; name every server once")));
            }
            endpoints.push(endpoint);
        }

        if endpoints.is_empty() {
            return Err(StoreConfigError::NoAddresses { of });
        }
        Ok(endpoints)
    }
}

/// Splits the text after an opening bracket into the host and the port, which may be empty.
fn split_ipv6_host(text: &str) -> Result<(String, &str), &'static str> {
    let (host, rest) = text.split_once(']').ok_or("a bracket is not closed")?;
    let host: Ipv6Addr = host.parse().map_err(|_| "the brackets do not contain an IPv6 address")?;
    if rest.is_empty() {
        return Ok((host.to_string(), ""));
    }

    let port = rest.strip_prefix(':').ok_or("there is unexpected text after the bracket")?;
    Ok((host.to_string(), port))
}

/// Splits `host` or `host:port` into the host and the port, which may be empty.
fn split_plain_host(text: &str) -> Result<(String, &str), &'static str> {
    let (host, port) = text.split_once(':').unwrap_or((text, ""));
    if host.is_empty() {
        return Err(MISSING_HOST);
    }
    if !is_host(host) {
        return Err("the host has an invalid character");
    }

    Ok((host.to_ascii_lowercase(), port))
}

fn parse_port(text: &str) -> Result<u16, &'static str> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("the port is not a number");
    }

    match text.parse() {
        Ok(0) | Err(_) => Err("the port is out of range"),
        Ok(port) => Ok(port),
    }
}

/// Whether a text could be a host name or an IP address, IPv6 without brackets.
fn is_host(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._:".contains(c))
}

impl fmt::Display for Endpoint {
    /// `host:port`, IPv6 in brackets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Formats endpoints as `a:1,b:2`.
pub(crate) fn join(endpoints: &[Endpoint]) -> String {
    endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_server_has_one_spelling() {
        for (text, endpoint) in [
            ("Redis-1.Example.COM", "redis-1.example.com:7"),
            ("redis_1:7000", "redis_1:7000"),
            ("h:", "h:7"),
            ("[::1]", "[::1]:7"),
            ("[0:0:0:0:0:0:0:1]:7000", "[::1]:7000"),
        ] {
            assert_eq!(
                Endpoint::parse(text, 7).map(|endpoint| endpoint.to_string()).as_deref(),
                Ok(endpoint)
            );
        }
    }

    #[test]
    fn only_host_and_port_are_accepted() {
        for text in [
            "",
            ":1",
            "::1",
            "h:0",
            "h:x",
            "h:+1",
            "h:65536",
            "h:1/2",
            "h h",
            "h/x",
            "h?x",
            "h#x",
            "u:p@h:1",
            "u@h",
            "é",
            "[::1",
            "[::1]6379",
            "[h]:1",
            "2001:db8::1",
        ] {
            assert!(Endpoint::parse(text, 7).is_err(), "{text}");
        }
    }

    #[test]
    fn endpoint_from_a_server_is_validated() {
        let told = |host, port| Endpoint::from_server(host, port).map(|endpoint| endpoint.to_string());
        assert_eq!(told("Host-1", 1).as_deref(), Some("host-1:1"));
        assert_eq!(told("::1", 7).as_deref(), Some("[::1]:7"));
        for (host, port) in [("", 1), ("h", 0), ("h", 65_536), ("a b", 1), ("u:p@h/", 1), ("?", 1)] {
            assert_eq!(told(host, port), None, "{host}");
        }
    }

    #[test]
    fn a_list_names_every_server_once() {
        let list =
            |texts: &[&str]| Endpoint::parse_list(texts, 7, "servers").map(|endpoints| join(&endpoints));
        assert_eq!(list(&["a", "b:8", "[::1]:9"]).as_deref(), Ok("a:7,b:8,[::1]:9"));
        assert!(matches!(list(&[]), Err(StoreConfigError::NoAddresses { .. })));
        for invalid in ["", "A:7"] {
            assert!(
                matches!(list(&["a", invalid]), Err(StoreConfigError::Address { number: 2, .. })),
                "{invalid}"
            );
        }

        let many = |count| Endpoint::parse_list((0..count).map(|number| format!("h{number}")), 7, "servers");
        assert!(many(MAX_LISTED).is_ok());
        assert!(matches!(many(MAX_LISTED + 1), Err(StoreConfigError::TooManyAddresses { .. })));
    }
}
