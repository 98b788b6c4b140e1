//! Recognises the address formats of other clients, and suggests the equivalent URL.
//!
//! These formats are not accepted, because they have options that would be ignored silently.

use std::fmt;

use crate::backend::redis::config::RedisConfig;
use crate::backend::settings::config_error::StoreConfigError;
use crate::backend::settings::endpoint::Endpoint;
use crate::backend::settings::url::ServerUrl;

/// The default port of a connection string with `ssl=true`.
const AZURE_TLS_PORT: u16 = 6380;

/// The end of the advice for a list of servers, which does not show how they belong together.
const OTHER_TOPOLOGIES: &str = "as separate nodes if the servers are independent masters. For a Redis \
    Cluster, write their addresses as addrs in [lock.redis], with restartGuard = false. For a master with \
    replicas, write its sentinels there, with masterName";

impl RedisConfig {
    /// Fails if the text names sentinels or several servers in the notation of another client.
    pub(crate) fn refuse_foreign_topology(text: &str) -> Result<(), StoreConfigError> {
        if names_sentinels(text) {
            let url = "addrs = [\"HOST:26379\", ...] and masterName = \"NAME\" in [lock.redis] of a configuration \
                       file, or call RedisConfig::sentinel";
            let format = "a notation for Redis Sentinel";
            return Err(foreign_format(format, url));
        }

        if options(text).iter().any(|option| option.starts_with("host[")) {
            let url = format!("one URL for each host, {OTHER_TOPOLOGIES}");
            return Err(foreign_format("Symfony's list of hosts", &url));
        }

        let urls: Vec<String> = connection_string(text).iter().map(Suggestion::to_string).collect();
        if urls.len() > 1 {
            let url = format!("{} {OTHER_TOPOLOGIES}", urls.join(","));
            let format = "a .NET connection string with several servers";
            return Err(foreign_format(format, &url));
        }
        Ok(())
    }

    /// Fails if the text is a `redis-cli` command, a connection string or a notation for Sentinel.
    /// The error never includes the password.
    pub(crate) fn refuse_foreign_format(text: &str) -> Result<(), StoreConfigError> {
        Self::refuse_foreign_topology(text)?;

        if let Some(url) = command_line(text) {
            return Err(foreign_format("a redis-cli command", &url.to_string()));
        }
        if let Some(url) = connection_string(text).first() {
            return Err(foreign_format("an Azure or .NET connection string", &url.to_string()));
        }
        Ok(())
    }
}

/// `url` is the equivalent of the text, with `PASSWORD` in place of the password.
fn foreign_format(format: &str, url: &str) -> StoreConfigError {
    // The command refuses a password in `--nodes`.
    let hint = if url.contains("PASSWORD@") {
        " (in --nodes, leave the password out, and pass --password-file)"
    } else {
        ""
    };
    StoreConfigError::setting("nodes", format!("this is {format}, not a URL; write {url}{hint}"))
}

/// Whether the text describes a Sentinel setup: by a scheme such as `redis+sentinel://`, by an
/// option that names a master, or in the `sentinel:NAME@...` form that this library prints.
fn names_sentinels(text: &str) -> bool {
    let text = text.trim().to_ascii_lowercase();
    let has_scheme = match text.split_once("://") {
        Some((scheme, _)) => !scheme.contains([',', ' ', '\n', ':']) && scheme.contains("sentinel"),
        None => text.starts_with("sentinel:") && text.contains('@'),
    };

    has_scheme || options(&text).iter().any(|option| is_sentinel_option(option))
}

/// The options of a URL or a connection string.
fn options(text: &str) -> Vec<&str> {
    // Skip the login, because a password could look like an option.
    let after_login = if text.contains("://") { text.rsplit('@').next().unwrap_or_default() } else { text };
    after_login.split(['?', '&', ',']).skip(1).collect()
}

fn is_sentinel_option(option: &str) -> bool {
    let Some((key, _)) = option.split_once('=') else { return false };

    let key = key.trim().replace(['_', '-'], "");
    matches!(&*key, "mastername" | "servicename" | "redissentinel") || key.starts_with("sentinel")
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

/// Parses `host:port,...,password=...,ssl=True`, the format of StackExchange.Redis. Returns a URL
/// for each server, or none for any other format.
fn connection_string(text: &str) -> Vec<Suggestion> {
    let text = text.trim().trim_matches(['"', '\'']);
    if text.split(',').next().is_some_and(|address| address.contains("://")) {
        return Vec::new();
    }

    // Without a typical option, the text may be a plain list of addresses.
    let typical = ["password", "ssl", "abortConnect", "defaultDatabase"];
    if typical.iter().all(|name| string_option(text, name).is_none()) {
        return Vec::new();
    }

    let tls = string_option(text, "ssl").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let port = if tls { AZURE_TLS_PORT } else { RedisConfig::DEFAULT_PORT };
    let suggest = |endpoint| Suggestion {
        tls,
        user: string_option(text, "user").unwrap_or_default().to_owned(),
        has_password: string_option(text, "password").is_some(),
        endpoint,
        socket: None,
        db: string_option(text, "defaultDatabase").and_then(|db| db.parse().ok()),
    };
    string_endpoints(text, port).into_iter().map(suggest).collect()
}

/// The servers of a connection string, of which there is at least one. `None` stands for an address
/// that must not be shown.
fn string_endpoints(text: &str, port: u16) -> Vec<Option<Endpoint>> {
    let mut endpoints = Vec::new();
    let mut follows_option = false;

    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        if part.contains('=') {
            follows_option = true;
        } else if !follows_option {
            endpoints.push(Endpoint::parse(part, port).ok());
        } else if part.contains(':') {
            // It may also be the rest of a password with a comma.
            endpoints.push(None);
        }
    }

    if endpoints.is_empty() { vec![None] } else { endpoints }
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
