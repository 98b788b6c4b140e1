//! The destination of a proxy's port, and the translation of the addresses that a sentinel
//! announces.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use redlock::testing::servers::RedisSentinels;

/// The host of the servers and sentinels behind the proxies.
const SERVER_HOST: &str = "127.0.0.1";

/// The addresses of a master with its replicas, and of their sentinels. All are on 127.0.0.1.
#[derive(Debug, Clone)]
pub struct SentinelGroup {
    pub master_name: String,
    pub servers: Vec<SocketAddr>,
    pub sentinels: Vec<SocketAddr>,
}

impl SentinelGroup {
    /// # Panics
    /// If an address is no IP address.
    pub fn of(group: &RedisSentinels) -> Self {
        Self {
            master_name: RedisSentinels::MASTER_NAME.to_owned(),
            servers: group.servers().map(|server| server.address().parse().unwrap()).collect(),
            sentinels: group.sentinel_addresses().iter().map(|address| address.parse().unwrap()).collect(),
        }
    }
}

#[derive(Debug, Clone)]
pub(super) enum Route {
    /// The node's address, which [`Proxy::lead_to`](super::Proxy::lead_to) can change.
    Node,
    /// One server of a [`SentinelGroup`].
    Server(Arc<str>),
    Sentinel(Arc<str>, Translator),
}

impl Route {
    pub(super) fn destination(&self, of_node: Arc<str>) -> Arc<str> {
        match self {
            Self::Node => of_node,
            Self::Server(address) | Self::Sentinel(address, _) => Arc::clone(address),
        }
    }

    /// Returns a translator for a new connection, if its replies need one.
    pub(super) fn translator(&self) -> Option<Translator> {
        match self {
            Self::Node | Self::Server(_) => None,
            Self::Sentinel(_, translator) => Some(translator.clone()),
        }
    }
}

/// Replaces the addresses in a sentinel's replies and events with those of one client's proxies.
#[derive(Debug, Clone)]
pub(super) struct Translator {
    host: String,
    /// The port of the proxy for each port of a server.
    ports: BTreeMap<String, String>,
    /// The start of an incomplete line or string.
    pending: Vec<u8>,
    /// Whether the last string was a host or the field name `port`. Other numbers can equal a port
    /// by chance.
    expects_port: bool,
}

impl Translator {
    /// Takes pairs of a server's address and its proxy's. All proxies have the same host.
    pub(super) fn new(pairs: &[(SocketAddr, SocketAddr)]) -> Self {
        let host = pairs.first().map(|(_, proxy)| proxy.ip().to_string()).unwrap_or_default();
        let ports = pairs.iter().map(|(server, proxy)| (server.port().to_string(), proxy.port().to_string()));
        Self { host, ports: ports.collect(), pending: Vec::new(), expects_port: false }
    }

    /// Takes the next bytes of a RESP stream, and returns the lines and strings that are complete.
    pub(super) fn translate(&mut self, bytes: &[u8]) -> Vec<u8> {
        let input = [&self.pending, bytes].concat();
        let (mut rest, mut output) = (&input[..], Vec::new());
        while let Some(end) = rest.iter().position(|&byte| byte == b'\n') {
            let (line, behind) = rest.split_at(end + 1);
            let Some(length) = string_length(line) else {
                output.extend_from_slice(line);
                rest = behind;
                continue;
            };
            let Some((string, behind)) = behind.split_at_checked(length.saturating_add(2)) else { break };
            let string = &string[..length];
            let translated = str::from_utf8(string).ok().map(|text| self.translate_string(text));
            let string = translated.as_ref().map_or(string, String::as_bytes);
            output
                .extend([&line[..1], string.len().to_string().as_bytes(), b"\r\n", string, b"\r\n"].concat());
            rest = behind;
        }
        self.pending = rest.to_vec();
        output
    }

    /// A string can be a host, a port, or a text with `HOST:PORT` or `HOST PORT` in it.
    fn translate_string(&mut self, text: &str) -> String {
        let port = self.ports.get(text).filter(|_| self.expects_port);
        self.expects_port = text == SERVER_HOST || text == "port";
        if let Some(port) = port {
            return port.clone();
        }
        let mut parts = text.split(SERVER_HOST);
        let mut translated = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (separator, part) = part.split_at(part.starts_with([':', ' ']).into());
            let (port, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
            translated.extend([
                &*self.host,
                separator,
                self.ports.get(port).map_or(port, String::as_str),
                rest,
            ]);
        }
        translated
    }
}

/// The length of the bulk or verbatim string that a line announces.
fn string_length(line: &[u8]) -> Option<usize> {
    str::from_utf8(line).ok()?.strip_prefix(['$', '='])?.trim_end().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn array(strings: &[&str]) -> String {
        let items: String = strings.iter().map(|text| format!("${}\r\n{text}\r\n", text.len())).collect();
        format!("*{}\r\n{items}:7000\r\n$-1\r\n", strings.len() + 2)
    }

    #[test]
    fn addresses_are_translated_in_pieces_of_any_size() {
        let pair = |server: &str, proxy: &str| (server.parse().unwrap(), proxy.parse().unwrap());
        let pairs = [pair("127.0.0.1:7000", "127.0.0.22:7001"), pair("127.0.0.1:7001", "127.0.0.22:40001")];
        let cases: [(&[&str], &[&str]); 4] = [
            (&["127.0.0.1", "7001"], &["127.0.0.22", "40001"]),
            (&["port", "7000", "info-refresh", "7000"], &["port", "7001", "info-refresh", "7000"]),
            (&["name", "127.0.0.1:7000"], &["name", "127.0.0.22:7001"]),
            (&["m 127.0.0.1 7000 127.0.0.1 7001"], &["m 127.0.0.22 7001 127.0.0.22 40001"]),
        ];
        for (reply, expected) in cases {
            for size in [1, 7, 1000] {
                let (mut translator, reply) = (Translator::new(&pairs), array(reply));
                let output = reply.as_bytes().chunks(size).flat_map(|piece| translator.translate(piece));
                assert_eq!(String::from_utf8(output.collect()).unwrap(), array(expected));
            }
        }
    }
}
