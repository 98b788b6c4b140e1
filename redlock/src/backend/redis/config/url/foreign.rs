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
    /// Fails if the text uses a URL-like notation for Redis Sentinel, which this library does not
    /// accept.
    pub(crate) fn refuse_sentinel_format(text: &str) -> Result<(), RedisConfigError> {
        if !names_sentinels(text) {
            return Ok(());
        }
        let url = "addrs = [\"HOST:26379\", ...] and masterName = \"NAME\" in [lock.redis] of a configuration file, or \
                   call RedisConfig::sentinel";
        Err(RedisConfigError::ForeignFormat { format: "a notation for Redis Sentinel", url: url.to_owned() })
    }

    /// Fails if the text is a `redis-cli` command, a connection string or a notation for Sentinel.
    /// The error never includes the password.
    pub(crate) fn refuse_foreign_format(text: &str) -> Result<(), RedisConfigError> {
        Self::refuse_sentinel_format(text)?;

        if let Some(url) = command_line(text) {
            return Err(RedisConfigError::ForeignFormat {
                format: "a redis-cli command",
                url: url.to_string(),
            });
        }
        if let Some(url) = connection_string(text) {
            return Err(RedisConfigError::ForeignFormat {
                format: "an Azure or .NET connection string",
                url: url.to_string(),
            });
        }
        Ok(())
    }
}

/// Whether the text describes a Sentinel setup: by a scheme such as `redis+sentinel://`, by an
/// option that names a master, or in the `sentinel:NAME@...` form that this library prints.
fn names_sentinels(text: &str) -> bool {
    let text = text.trim().to_ascii_lowercase();
    let has_scheme = match text.split_once("://") {
        Some((scheme, _)) => !scheme.contains([',', ' ', '\n', ':']) && scheme.contains("sentinel"),
        None => text.starts_with("sentinel:") && text.contains('@'),
    };
    if has_scheme {
        return true;
    }

    // Skip the login, because a password could look like an option.
    let after_login = if text.contains("://") { text.rsplit('@').next().unwrap_or_default() } else { &text };
    after_login.split(['?', '&', ',']).skip(1).any(is_sentinel_option)
}

fn is_sentinel_option(option: &str) -> bool {
    let Some((key, _)) = option.split_once('=') else { return false };

    let key = key.trim().replace(['_', '-'], "");
    matches!(&*key, "mastername" | "servicename") || key.starts_with("sentinel")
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
    let address = text.split(',').next()?;
    if address.contains("://") {
        return None;
    }

    // Without a typical option, the text may be a plain list of addresses.
    let typical = ["password", "ssl", "abortConnect", "defaultDatabase"];
    if typical.iter().all(|name| string_option(text, name).is_none()) {
        return None;
    }

    let tls = string_option(text, "ssl").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let port = if tls { AZURE_TLS_PORT } else { RedisConfig::DEFAULT_PORT };
    Some(Suggestion {
        tls,
        user: string_option(text, "user").unwrap_or_default().to_owned(),
        has_password: string_option(text, "password").is_some(),
        endpoint: Endpoint::parse(address.trim(), port).ok(),
        socket: None,
        db: string_option(text, "defaultDatabase").and_then(|db| db.parse().ok()),
    })
}

/// The value of an option in a connection string.
fn string_option<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut options = text.split(',').filter_map(|option| option.split_once('='));
    let (_, value) = options.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim())
}

/// Parses `redis-cli -h host -p port ...`. Returns `None` if there is no option, because
/// `redis-cli` alone could be a host name.
fn command_line(text: &str) -> Option<Suggestion> {
    let words: Vec<&str> = shell_words(text).skip_while(|word| !is_cli_program(word)).collect();
    if !words.iter().any(|word| word.starts_with('-')) {
        return None;
    }

    let mut url = match cli_option(&words, "-u") {
        Some(url) => from_url(url),
        None => Suggestion {
            endpoint: cli_endpoint(&words),
            socket: cli_option(&words, "-s").map(str::to_owned),
            ..Suggestion::default()
        },
    };

    // Separate options override the URL of `-u`.
    if words.contains(&"--tls") {
        url.tls = true;
    }
    if text.contains("CLI_AUTH=") || ["-a", "--pass", "--askpass"].iter().any(|name| words.contains(name)) {
        url.has_password = true;
    }
    if let Some(user) = cli_option(&words, "--user") {
        url.user = user.to_owned();
    }
    if let Some(Ok(db)) = cli_option(&words, "-n").map(str::parse) {
        url.db = Some(db);
    }
    Some(url)
}

fn is_cli_program(word: &str) -> bool {
    let program = word.trim_end_matches(".exe").rsplit('/').next();
    matches!(program, Some("redis-cli" | "valkey-cli" | "redis6-cli"))
}

/// The word that follows an option.
fn cli_option<'a>(words: &[&'a str], name: &str) -> Option<&'a str> {
    words.iter().copied().skip_while(|word| *word != name).nth(1)
}

/// The host and port, with the defaults of `redis-cli`.
fn cli_endpoint(words: &[&str]) -> Option<Endpoint> {
    let port = match cli_option(words, "-p") {
        Some(port) => port.parse().ok()?,
        None => RedisConfig::DEFAULT_PORT.into(),
    };
    Endpoint::from_server(cli_option(words, "-h").unwrap_or("127.0.0.1"), port)
}

/// Parses the argument of `redis-cli -u`.
fn from_url(text: &str) -> Suggestion {
    // Suggest nothing from an invalid URL, because part of its password could be mistaken for the
    // host.
    let Ok(url) = ServerUrl::parse(text) else { return Suggestion::default() };
    let Ok(config) = super::parse(text) else { return Suggestion::default() };

    // redis-cli treats a login without a colon as a password rather than a user.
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
/// Unlike in a shell, `#` starts no comment, because it may be part of a pasted prompt.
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
        let user = if is_plain { &self.user } else { "USER" };
        let has_login = self.has_password || !self.user.is_empty();
        let login = if has_login { format!("{user}:PASSWORD@") } else { String::new() };

        if let Some(socket) = &self.socket {
            write!(f, "unix://{login}{}", socket.escape_debug())?;
            if let Some(db) = self.db {
                write!(f, "?db={db}")?;
            }
            return Ok(());
        }

        write!(f, "{}://{login}", if self.tls { "rediss" } else { "redis" })?;
        match &self.endpoint {
            Some(endpoint) => write!(f, "{endpoint}")?,
            None => write!(f, "HOST:{}", RedisConfig::DEFAULT_PORT)?,
        }
        if let Some(db) = self.db {
            write!(f, "/{db}")?;
        }
        Ok(())
    }
}
