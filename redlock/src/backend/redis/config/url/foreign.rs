//! Recognises the address formats of other clients, and suggests the equivalent URL.
//!
//! These formats are not accepted, because they have options that would be ignored silently.

use std::fmt;

use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::url::ServerUrl;
use crate::backend::redis::config::{RedisConfig, RedisConfigError};

/// The default port of a connection string with `ssl=true`.
const AZURE_TLS_PORT: u16 = 6380;

impl RedisConfig {
    /// Fails if the text names a master behind sentinels, which no URL does here.
    pub(crate) fn refuse_sentinel_format(text: &str) -> Result<(), RedisConfigError> {
        if !names_sentinels(text) {
            return Ok(());
        }
        let url = "addrs = [\"HOST:26379\", ...] and masterName = \"NAME\" in [lock.redis] of a configuration file, or \
                   call RedisConfig::sentinel";
        Err(RedisConfigError::ForeignFormat { format: "a notation for Redis Sentinel", url: url.to_owned() })
    }

    /// Fails if the text is a `redis-cli` command, a connection string or a notation for Sentinel. The error has no
    /// password.
    pub(crate) fn refuse_foreign_format(text: &str) -> Result<(), RedisConfigError> {
        Self::refuse_sentinel_format(text)?;
        let found = command_line(text)
            .map(|url| ("a redis-cli command", url))
            .or_else(|| connection_string(text).map(|url| ("an Azure or .NET connection string", url)));
        match found {
            Some((format, url)) => Err(RedisConfigError::ForeignFormat { format, url: url.to_string() }),
            None => Ok(()),
        }
    }
}

/// Recognises schemes such as `redis+sentinel://`, options that name a master, and the address that this library prints.
fn names_sentinels(text: &str) -> bool {
    let text = text.trim().to_ascii_lowercase();
    let has_scheme = match text.split_once("://") {
        Some((scheme, _)) => !scheme.contains([',', ' ', '\n', ':']) && scheme.contains("sentinel"),
        None => text.starts_with("sentinel:") && text.contains('@'),
    };
    // A password may contain anything.
    let after_login = if text.contains("://") { text.rsplit('@').next().unwrap_or_default() } else { &text };
    let keys = after_login.split(['?', '&', ',']).skip(1).filter_map(|option| option.split_once('='));
    let mut keys = keys.map(|(key, _)| key.trim().replace(['_', '-'], ""));
    has_scheme || keys.any(|key| matches!(&*key, "mastername" | "servicename") || key.starts_with("sentinel"))
}

/// The parts of the suggested URL. A part that does not parse is shown as a placeholder.
#[derive(Default)]
struct Suggestion {
    tls: bool,
    user: String,
    has_password: bool,
    endpoint: Option<Endpoint>,
    socket: Option<String>,
    db: Option<u32>,
}

/// Parses `host:port,password=...,ssl=True`, the format of StackExchange.Redis.
fn connection_string(text: &str) -> Option<Suggestion> {
    let text = text.trim().trim_matches(['"', '\'']);
    let address = text.split(',').next().filter(|address| !address.contains("://"))?;
    let option = |name: &str| {
        let mut options = text.split(',').filter_map(|option| option.split_once('='));
        options.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    ["password", "ssl", "abortConnect", "defaultDatabase"].into_iter().find_map(option)?;
    let tls = option("ssl").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let port = if tls { AZURE_TLS_PORT } else { RedisConfig::DEFAULT_PORT };
    Some(Suggestion {
        tls,
        user: option("user").unwrap_or_default().to_owned(),
        has_password: option("password").is_some(),
        endpoint: Endpoint::parse(address.trim(), port).ok(),
        socket: None,
        db: option("defaultDatabase").and_then(|db| db.parse().ok()),
    })
}

/// Parses `redis-cli -h host -p port ...`. Without an option, `redis-cli` is a host name.
fn command_line(text: &str) -> Option<Suggestion> {
    let is_program = |word: &&str| {
        matches!(
            word.trim_end_matches(".exe").rsplit('/').next(),
            Some("redis-cli" | "valkey-cli" | "redis6-cli")
        )
    };
    let words: Vec<&str> = shell_words(text).skip_while(|word| !is_program(word)).collect();
    if !words.iter().any(|word| word.starts_with('-')) {
        return None;
    }
    let option = |name: &str| words.iter().copied().skip_while(|word| *word != name).nth(1);
    let mut url = option("-u").map(from_url).unwrap_or_else(|| {
        let port = option("-p").map_or(Some(RedisConfig::DEFAULT_PORT.into()), |port| port.parse().ok());
        let endpoint = port.and_then(|port| Endpoint::from_server(option("-h").unwrap_or("127.0.0.1"), port));
        Suggestion { endpoint, socket: option("-s").map(str::to_owned), ..Suggestion::default() }
    });
    url.tls |= words.contains(&"--tls");
    url.has_password |=
        text.contains("CLI_AUTH=") || ["-a", "--pass", "--askpass"].iter().any(|name| words.contains(name));
    url.user = option("--user").map_or(url.user, str::to_owned);
    url.db = option("-n").and_then(|db| db.parse().ok()).or(url.db);
    Some(url)
}

/// Parses the argument of `redis-cli -u`.
fn from_url(text: &str) -> Suggestion {
    // In an invalid URL, a part of the password may look like the host.
    let (Ok(url), Ok(config)) = (ServerUrl::parse(text), super::parse(text)) else {
        return Suggestion::default();
    };
    // A login without a colon is a password to redis-cli.
    let user = url.login.and_then(|(user, password)| password.and(Some(user)));
    Suggestion {
        tls: config.has_tls(),
        user: user.unwrap_or_default().to_owned(),
        has_password: url.login.is_some(),
        endpoint: Endpoint::parse(url.endpoints, RedisConfig::DEFAULT_PORT).ok(),
        socket: None,
        db: config.db,
    }
}

/// Splits a text at white space outside of quotes, and removes the quotes around each word.
fn shell_words(text: &str) -> impl Iterator<Item = &str> {
    let mut quote = None;
    let is_separator = move |c: char| {
        match quote {
            Some(open) if c == open => quote = None,
            None if c == '"' || c == '\'' => quote = Some(c),
            _ => {}
        }
        quote.is_none() && c.is_whitespace()
    };
    text.split(is_separator).filter(|word| !word.is_empty()).map(|word| word.trim_matches(['"', '\'']))
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_plain = self.user.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let login = match self.has_password || !self.user.is_empty() {
            true => format!("{}:PASSWORD@", if is_plain { &self.user } else { "USER" }),
            false => String::new(),
        };
        if let Some(socket) = &self.socket {
            write!(f, "unix://{login}{}", socket.escape_debug())?;
            return self.db.map_or(Ok(()), |db| write!(f, "?db={db}"));
        }
        write!(f, "{}://{login}", if self.tls { "rediss" } else { "redis" })?;
        match &self.endpoint {
            Some(endpoint) => write!(f, "{endpoint}")?,
            None => write!(f, "HOST:{}", RedisConfig::DEFAULT_PORT)?,
        }
        self.db.map_or(Ok(()), |db| write!(f, "/{db}"))
    }
}
