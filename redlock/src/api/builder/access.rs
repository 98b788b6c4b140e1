//! Builder settings for all nodes: prefix, login, TLS and the connect timeout.

#[cfg(feature = "config")]
mod variables;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use super::{BuildError, LocksBuilder, NodeConfig, Source};
use crate::backend::access::credentials::{Credentials, Provider};
use crate::backend::access::login::{Login, Password, PasswordFile};
use crate::backend::access::tls_files::TlsFiles;
use crate::telemetry::events;

/// The connection settings that were given to the builder.
#[derive(Clone, Default)]
pub(super) struct CommonAccess {
    login: Login,
    tls: Option<TlsFiles>,
    connect_timeout: Option<Duration>,
    /// The variables that are not read, but must agree with the final settings.
    #[cfg(feature = "config")]
    variables: Vec<crate::api::variables::Variable>,
}

/// # Login and TLS
impl LocksBuilder {
    /// The user for all servers that have none in their URL or configuration.
    pub fn username(mut self, username: impl Into<String>) -> Self {
        self.access.login.username = Some(username.into());
        self
    }

    /// The password for all servers that have none in their URL or configuration. Stores other than
    /// Redis get it only if there is a user too.
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.access.login.password = Some(Password::Text(password.into()));
        self
    }

    /// Sets [`username`](LocksBuilder::username) and [`password`](LocksBuilder::password).
    pub fn login(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.username(user).password(password)
    }

    /// As [`password`](LocksBuilder::password), but reads the password from a file with one line.
    /// The file is read for each new connection, so the password can change while the program runs.
    /// While the file is missing or empty, or a read takes over a second, the last known password
    /// is used.
    ///
    /// At startup, a missing, empty or invalid file is an error. If the password changes on a
    /// server before it changes in the file, waiters treat the refused login as an outage for 10 s,
    /// and as an error after that. Holders retry until their lock expires.
    pub fn password_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.access.login.password = Some(Password::File(PasswordFile::new(path)));
        self
    }

    /// Fetches the credentials for each login, on all servers without a password of their own. This
    /// suits short-lived tokens, such as those of AWS IAM or Microsoft Entra.
    ///
    /// `provider` gets the server's address, `host:port`. If it states
    /// [how long](Credentials::valid_for) a token is valid, connections to Redis log in again
    /// before that. Failures and panics are retried. The provider's error message appears in errors
    /// and logs, so it must not contain a secret.
    ///
    /// The provider runs on a helper thread, within the library's tokio runtime, so blocking in it
    /// only delays logins. However, any task that it spawns runs on the thread that renews the
    /// locks, and must not block.
    ///
    /// Connections to Redis log in again when half of a token's lifetime has passed, and after
    /// `NOAUTH`. A refused token leaves the earlier login in place. While the provider fails, a
    /// running ZooKeeper client uses its last credentials without logging an error.
    ///
    /// ```no_run
    /// # async fn sign_token(_: &str) -> std::io::Result<String> { Ok(String::new()) }
    /// # async fn example() -> Result<(), redlock::BuildError> {
    /// use std::time::Duration;
    /// use redlock::{Credentials, Locks};
    ///
    /// let locks = Locks::builder()
    ///     .nodes(["rediss://locker@10.0.0.1"])
    ///     .credentials_provider(|server| async move {
    ///         let token = sign_token(&server).await?;
    ///         std::io::Result::Ok(Credentials::new(token).valid_for(Duration::from_secs(15 * 60)))
    ///     })
    ///     .build()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn credentials_provider<F, E>(
        mut self,
        provider: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: fmt::Display,
    {
        self.access.login.password = Some(Password::Provider(Provider::new(provider)));
        self
    }

    /// Uses TLS with these files for all servers that have no files of their own, whatever the
    /// scheme of their URL. Unix sockets are exempt. Needs the cargo feature `tls`, or
    /// [another TLS feature](crate#tls).
    ///
    /// While a file is missing, empty or invalid, a running client uses its last valid content. A
    /// client that is starting rejects such a file.
    pub fn tls(mut self, files: TlsFiles) -> Self {
        self.access.tls = Some(files);
        self
    }

    /// The timeout for each connection step (`connectTimeout`), for all servers: 2 s by default,
    /// 3 s for ZooKeeper. The steps are the TCP connect, the TLS handshake, the login and each part
    /// of the set-up. The DNS lookup and a
    /// [credentials provider](LocksBuilder::credentials_provider) get three times as long.
    ///
    /// If loading the scripts times out, later attempts at that step get up to 16 times as long.
    ///
    /// # While DNS is down
    /// If a lookup takes more than 250 ms or fails temporarily, a running client tries the
    /// addresses from the last answer, and keeps asking DNS meanwhile. It still has to wait for DNS
    /// in these cases:
    /// - It has never resolved the name, as with a new master that Sentinel or a Cluster announces
    ///   by name.
    /// - It needs a new session on ZooKeeper with TLS.
    /// - The address may belong to another server by now. The client assumes so if the login or the
    ///   certificate is rejected, if Redis or memcached has restarted or reports no id, if a
    ///   sentinel names an unknown master, or if a Cluster, etcd or ZooKeeper is not the one that
    ///   the client knows.
    /// - `myhostname` follows `dns` in the `hosts` line of `/etc/nsswitch.conf`, as on RHEL. glibc
    ///   then reports a failed lookup as "no such name", which discards the addresses. Use the
    ///   order `files myhostname dns` instead. The machine's own name then no longer comes from
    ///   DNS, so put its full name into `/etc/hosts` if needed.
    ///
    /// An attempt to connect to an old address can take this whole timeout even if DNS recovers
    /// meanwhile. That happens if the address accepts the connection and then stays silent, if a
    /// lookup hangs, or if lookups of the name have been failing for more than 10 s.
    ///
    /// The client logs in before it can recognise a server. Without TLS, a server that has taken
    /// over one of these addresses therefore receives the password.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.access.connect_timeout = Some(timeout);
        self
    }

    /// The settings of a node that is given by its URL.
    pub(super) fn config_of_url(&self, url: &str) -> Result<NodeConfig, BuildError> {
        let mut config = NodeConfig::from_url_with(url, self.access.login.password.as_ref())?;
        if let Some(prefix) = &self.prefix {
            config = config.prefix(prefix);
        }

        Ok(self.with_access(config))
    }

    /// Fills in the connection settings that a node lacks.
    pub(super) fn with_access(&self, mut config: NodeConfig) -> NodeConfig {
        let common = &self.access;
        let has_default_user = config.has_default_user();
        let is_socket = config.is_socket();
        let Some(access) = config.access_mut() else { return config };

        let login = Login {
            username: access.login.username.clone().or_else(|| common.login.username.clone()),
            password: access.login.password.clone().or_else(|| common.login.password.clone()),
        };
        // If the node and the builder both have a password, keep the node's login as it is. The
        // builder's user name belongs with the builder's password.
        let has_own_login = access.login.password.is_some() && common.login.password.is_some();
        if !has_own_login && (has_default_user || login.is_complete()) {
            access.login = login;
        }

        // A TLS URL uses the platform's certificates by default, so those do not count as the
        // node's own files.
        let has_own_files = access.tls.as_ref().is_some_and(|files| *files != TlsFiles::platform());
        if common.tls.is_some() && !has_own_files && !is_socket {
            access.tls.clone_from(&common.tls);
        }

        if let Some(timeout) = common.connect_timeout {
            access.connect_timeout = timeout;
        }

        config
    }

    /// The complete settings of all nodes that the builder starts itself. Skips invalid URLs.
    pub(super) fn node_configs(&self) -> impl Iterator<Item = NodeConfig> {
        self.nodes.iter().filter_map(|source| match source {
            Source::Ready(_) => None,
            #[cfg(feature = "testing")]
            Source::Unwrapped(_) => None,
            Source::Url(url) => self.config_of_url(url).ok(),
            Source::Config(config) => Some(self.with_access(config.clone())),
        })
    }

    /// Fails if the builder has a prefix, and this node's own configuration has another one.
    ///
    /// Applying the builder's prefix would move the locks of a running service, and ignoring it
    /// would separate them from those of the clients that have it.
    pub(super) fn refuse_other_prefix(&self, config: &NodeConfig) -> Result<(), BuildError> {
        let Some(prefix) = &self.prefix else { return Ok(()) };
        let Some(own) = config.key_prefix() else { return Ok(()) };
        if own == prefix {
            return Ok(());
        }

        Err(BuildError::PrefixConflict {
            node: config.address(),
            of_node: own.to_owned(),
            of_builder: prefix.clone(),
        })
    }

    /// Records that `REDLOCK_CA_FILE` is set.
    #[cfg(feature = "config")]
    pub(crate) fn expect_tls(mut self) -> Self {
        self.expects_tls = true;
        self
    }

    /// Fails if the user expects TLS, and this node has none.
    pub(super) fn refuse_missing_tls(&self, config: &mut NodeConfig) -> Result<(), BuildError> {
        if !self.expects_tls || config.has_tls() {
            return Ok(());
        }

        // Nothing crosses a network on the way to a directory or a socket.
        if config.scheme().is_none() {
            return Ok(());
        }

        Err(BuildError::TlsExpected { node: config.address() })
    }

    /// Logs a warning for each setting that has no effect.
    pub(super) fn warn_of_ignored_settings(&self) {
        if self.prefix.is_some() {
            self.nodes.iter().for_each(warn_of_unknown_prefix);
        }

        let used: Vec<_> =
            self.node_configs().filter_map(|mut config| config.access_mut().cloned()).collect();
        let CommonAccess { login: Login { username, password }, tls, .. } = &self.access;
        let advice = "remove it from the builder, or from the URLs and configurations of the nodes";
        if username.is_some() && used.iter().all(|access| access.login.username != *username) {
            events::setting_ignored(
                "username",
                "every node either has its own login or has no password",
                advice,
            );
        }
        if password.is_some() && used.iter().all(|access| access.login.password != *password) {
            events::setting_ignored(
                "password",
                "every node either has its own password or has no user",
                advice,
            );
        }
        if tls.is_some() && used.iter().all(|access| access.tls != *tls) {
            events::setting_ignored("tls", "each node has its own TLS files, or is local", advice);
        }
    }
}

/// Logs a warning for a node that the caller has started, because its prefix cannot be compared
/// with the builder's.
fn warn_of_unknown_prefix(source: &Source) {
    let Source::Ready(node) = source else { return };

    let reason = format!("{} keeps the key prefix that it was started with", node.address());
    let advice = "LocksBuilder::prefix applies only to nodes(); set the prefix where the node is started. \
                  Clients with different keys do not exclude each other, so stop all of them for the change";
    events::setting_ignored("prefix", &reason, advice);
}
