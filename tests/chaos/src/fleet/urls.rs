//! The user's own Redis servers. The tool injects no faults into them, and writes only the keys of
//! locks.

use std::time::Duration;

use fred::types::Value;
use redlock::backend::redis::RedisConfig;

use super::{Fleet, FleetError, ask, text};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Existing servers, given by their URLs. Faults can hit only the proxies and the clients.
pub struct UrlFleet {
    /// The URLs may contain passwords.
    urls: Vec<String>,
    addresses: Vec<String>,
    program: String,
}

impl UrlFleet {
    /// The key prefix that separates a run from other users of the servers.
    pub const PREFIX: &str = "redlock-chaos";

    /// Takes `redis://` URLs, and reads each server's version.
    pub fn new(urls: Vec<String>) -> Result<Self, FleetError> {
        let addresses =
            (1..).zip(&urls).map(|(number, url)| address(number, url)).collect::<Result<_, _>>()?;
        let mut fleet = Self { urls, addresses, program: String::new() };

        let mut programs = Vec::new();
        for node in 0..fleet.urls.len() {
            let info = fleet.ask(node, &["INFO", "server"])?.into_string().unwrap_or_default();
            if is_sentinel(&info) {
                let detail = "it is a sentinel, so clients would reach its master without the proxies; \
                              expected a Redis master, or --fleet sentinel to test a failover";
                return Err(text::failure(&fleet.addresses[node], detail));
            }

            programs.push(text::program(&info));
        }

        programs.sort_unstable();
        programs.dedup();
        fleet.program = programs.join(", ");
        Ok(fleet)
    }

    fn ask(&self, node: usize, command: &[&str]) -> Result<Value, FleetError> {
        let url = text::pick(self, &self.urls, node)?;
        ask(url, command, COMMAND_TIMEOUT).map_err(|detail| {
            let name = command.first().copied().unwrap_or_default();
            FleetError::Failed { node: self.addresses[node].clone(), detail: format!("{name}: {detail}") }
        })
    }
}

impl Fleet for UrlFleet {
    fn kind(&self) -> &'static str {
        "urls"
    }

    fn server(&self) -> String {
        self.program.clone()
    }

    fn addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    fn redis_urls(&self, reached_at: &[String]) -> Option<Vec<String>> {
        Some(self.urls.iter().zip(reached_at).map(|(url, address)| text::redirected(url, address)).collect())
    }

    fn config(&self, reached_at: &[String]) -> String {
        text::config(&self.redis_urls(reached_at).unwrap_or_default(), Self::PREFIX)
    }

    /// Scans all keys, so the user needs the permission `+scan`.
    fn lock_keys(&self, node: usize, prefix: &str) -> Result<Vec<String>, FleetError> {
        let mut found = Vec::new();
        let mut cursor = "0".to_owned();

        loop {
            let page = self.ask(node, &["SCAN", &cursor, "COUNT", "1000"])?;
            let (next, keys): (String, Vec<String>) = page.convert().map_err(|error| FleetError::Failed {
                node: self.addresses[node].clone(),
                detail: format!("SCAN: {error}"),
            })?;

            found.extend(keys.into_iter().filter(|key| text::is_lock_key(key, prefix)));

            cursor = next;
            if cursor == "0" {
                break;
            }
        }

        // `SCAN` may return a key twice.
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }
}

impl std::fmt::Debug for UrlFleet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UrlFleet").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// Redis and Valkey have different names for the mode in their reply to `INFO`.
fn is_sentinel(info: &str) -> bool {
    ["redis_mode", "server_mode"].iter().any(|name| text::field(info, name) == Some("sentinel"))
}

/// Returns `HOST:PORT`. An error omits the URL, which may contain a password.
fn address(number: usize, url: &str) -> Result<String, FleetError> {
    let node = format!("URL {number}");
    if url.starts_with("rediss://") {
        let detail = "it asks for TLS, but clients reach the server through a proxy at another address, \
                      which its certificate does not name; expected redis://, to a port without TLS";
        return Err(text::failure(&node, detail));
    }

    let config = RedisConfig::from_url(url).map_err(|error| text::failure(&node, &error.to_string()))?;
    let address = config.address();
    match address.split_once('/') {
        Some((server, _database)) => Ok(server.to_owned()),
        None => Ok(address),
    }
}
