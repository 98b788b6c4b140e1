//! Turns a configuration into a builder.

use std::path::Path;
use std::time::Duration;

use crate::api::builder::{BuildError, LocksBuilder, NodeConfig};
use crate::api::locks::Locks;
use crate::id::{InvalidTtl, Ttl};
use crate::protocol::safety::restart::MaxTtlSource;

use super::environment::unread::certificate_variables;
use super::{Config, ConfigError, ConfigErrorKind};

impl Config {
    /// Replaces `maxExpiration`, and lowers `expiration` to it if necessary.
    ///
    /// # Errors
    /// [`InvalidTtl`] if it is out of range.
    pub fn with_max_ttl(mut self, max: Duration) -> Result<Self, InvalidTtl> {
        self.settings = self.settings.with_max_ttl(Ttl::new(max)?);
        self.settings.max_ttl_source = MaxTtlSource::Client;
        Ok(self)
    }

    /// Replaces `trustAof`, which has no effect on stores other than Redis. `origin` says where the
    /// value comes from, for example the name of an option. It appears in error messages.
    ///
    /// # Errors
    /// [`ConfigError`] if it is turned on for a Redis without the restart guard.
    pub fn with_trust_aof(mut self, on: bool, origin: &str) -> Result<Self, ConfigError> {
        #[cfg(feature = "redis")]
        let has_redis = self.nodes.iter().any(|node| matches!(node, NodeConfig::Redis(_)));
        #[cfg(not(feature = "redis"))]
        let has_redis = false;
        if on && has_redis && !self.settings.restart_guard {
            let problem = "it needs restartGuard = true in the configuration";
            return Err(ConfigError::new(ConfigErrorKind::Incomplete, origin, problem));
        }
        self.settings.trust_aof = on;
        Ok(self)
    }

    /// A builder with the nodes and settings of this configuration. Nothing is connected yet.
    ///
    /// If `REDLOCK_CA_FILE` is set, the builder refuses a node without TLS
    /// ([`BuildError::TlsExpected`]). That applies wherever the list of nodes comes from. The
    /// builder also refuses [variables that have no effect](super#variables-that-are-not-read).
    ///
    /// # Errors
    /// [`BuildError::NotBuilt`] if the program was built without the cargo feature of the backend.
    pub fn into_builder(self) -> Result<LocksBuilder, BuildError> {
        for node in &self.nodes {
            #[allow(irrefutable_let_patterns, reason = "a build without backends has no others")]
            if let NodeConfig::NotBuilt(feature) = node {
                return Err(BuildError::NotBuilt { feature });
            }
        }

        let mut builder = LocksBuilder::with_settings(self.settings);
        if super::environment::expects_tls() {
            builder = builder.expect_tls();
        }
        builder = builder.with_variables(self.variables).with_variables(certificate_variables());
        if let Some(size) = self.quorum {
            builder = builder.quorum(size);
        }
        if self.start_without_quorum {
            builder = builder.start_without_quorum();
        }
        Ok(self.nodes.into_iter().fold(builder, LocksBuilder::with_node).with_warnings_logged())
    }
}

impl Locks {
    /// Reads a configuration file, and connects: [`Config::from_file`], then
    /// [`LocksBuilder::build`].
    ///
    /// # Errors
    /// [`BuildError`] names the file and key, or the node, and what was expected.
    pub async fn from_toml(path: impl AsRef<Path>) -> Result<Self, BuildError> {
        Config::from_file(path)?.into_builder()?.build().await
    }
}

#[cfg(all(test, not(feature = "redis")))]
mod tests {
    use super::*;

    #[test]
    fn redis_table_needs_the_redis_feature() {
        for text in ["[lock.redis]\nprefix = 'a'", "[lock.redlock]\nnodes = ['a:1']"] {
            let config = Config::from_toml_str(text, Path::new("etc.toml")).unwrap();
            let refused = config.into_builder().unwrap_err();
            assert!(matches!(refused, BuildError::NotBuilt { feature: "redis" }), "{text}: {refused}");
        }
    }
}
