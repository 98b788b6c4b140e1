//! The settings that every kind of server has, and the parts of a URL that set them.

use std::fmt;

use super::config_error::StoreConfigError;
use super::endpoint::{self, Endpoint};
use super::url::{ServerUrl, decode};
use crate::backend::access::Access;
use crate::backend::access::login::{Login, Password};
use crate::backend::access::tls_files::TlsFiles;

/// The default prefix of every store.
pub(crate) const DEFAULT_PREFIX: &str = "redlock";

/// The constants of one kind of server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServerKind {
    /// Its name with the article, for messages.
    pub(crate) name: &'static str,
    /// The URL schemes without and with TLS.
    pub(crate) schemes: (&'static str, &'static str),
    /// The form of its URLs, for messages.
    pub(crate) url_form: &'static str,
    pub(crate) max_prefix: usize,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ServerConfig {
    pub(crate) kind: &'static ServerKind,
    /// Never empty.
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) prefix: String,
    pub(crate) access: Access,
}

impl ServerKind {
    /// `reason` must not quote the URL, because any malformed part could be a password.
    pub(crate) fn bad_url(&self, reason: impl Into<String>) -> StoreConfigError {
        StoreConfigError::Url { store: self.name, reason: reason.into(), expected: self.url_form }
    }

    /// Splits a URL that has one of this kind's schemes, and neither a query nor a fragment.
    pub(crate) fn split_url<'a>(&self, text: &'a str) -> Result<ServerUrl<'a>, StoreConfigError> {
        let url = ServerUrl::parse(text).map_err(|error| self.bad_url(error.to_string()))?;

        let (plain, tls) = self.schemes;
        if url.scheme != plain && url.scheme != tls {
            return Err(self.bad_url(format!("it does not begin with {plain}:// or {tls}://")));
        }
        if let Some(part) = url.trailing {
            return Err(self.bad_url(format!("it has a {part}")));
        }
        Ok(url)
    }

    /// Decodes the user and the password of a URL. An empty one counts as none.
    pub(crate) fn login_in(&self, url: &ServerUrl<'_>) -> Result<Login, StoreConfigError> {
        let decode_part = |text: &str, part: &str| match decode(text) {
            Some(text) => Ok(Some(text).filter(|text| !text.is_empty())),
            None => Err(self.bad_url(format!("the {part} is not percent-encoded UTF-8"))),
        };

        let (user, password) = url.login.unwrap_or_default();
        let username = decode_part(user, "user")?;
        let password = decode_part(password.unwrap_or_default(), "password")?;
        Ok(Login { username, password: password.map(Password::Text) })
    }
}

impl ServerConfig {
    pub(crate) fn new(kind: &'static ServerKind, endpoints: Vec<Endpoint>) -> Self {
        Self { kind, endpoints, prefix: DEFAULT_PREFIX.to_owned(), access: Access::default() }
    }

    /// Takes TLS and the login from the URL of a store that needs both a user and a password.
    pub(crate) fn set_access(&mut self, url: &ServerUrl<'_>) -> Result<(), StoreConfigError> {
        let login = self.kind.login_in(url)?;
        if login.is_set() && !login.is_complete() {
            return Err(self.kind.bad_url("user and password must be given together"));
        }

        self.access.login = login;
        self.access.tls = (url.scheme == self.kind.schemes.1).then(TlsFiles::platform);
        Ok(())
    }

    /// The endpoints as `host:port,...`.
    pub(crate) fn address(&self) -> String {
        endpoint::join(&self.endpoints)
    }

    /// Validates the settings without reading files or contacting a server.
    pub(crate) fn validate(&self) -> Result<(), StoreConfigError> {
        StoreConfigError::check_length("prefix", &self.prefix, self.kind.max_prefix)?;

        if self.access.connect_timeout.is_zero() {
            let problem =
                "the connect timeout is zero; no connection could ever be made (2 s is the default)";
            return Err(StoreConfigError::setting("connectTimeout", problem));
        }

        match self.access.tls.as_ref().and_then(TlsFiles::incomplete) {
            Some((given, missing)) => Err(StoreConfigError::TlsIncomplete { given, missing }),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for ServerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerConfig")
            .field("address", &self.address())
            .field("prefix", &self.prefix)
            .field("access", &self.access)
            .finish()
    }
}
