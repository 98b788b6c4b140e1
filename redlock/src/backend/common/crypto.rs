//! Chooses the cryptography for TLS: what the program has installed in rustls, or else what a cargo feature
//! names. Nothing is installed here, since a process has only one default, and the program chooses it.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// There is no crypto provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the program has installed no crypto provider in rustls, and none is built in: call `install_default()` of a \
     `rustls::crypto::CryptoProvider` before locks are built, or turn on the cargo feature `tls` or `tls-aws-lc-rs` of \
     redlock-quorum"
)]
pub(crate) struct NoProvider;

/// Called for every configuration, since a program may install its provider late.
pub(crate) fn provider() -> Result<Arc<CryptoProvider>, NoProvider> {
    choose(CryptoProvider::get_default(), built_in())
}

fn choose(
    installed: Option<&Arc<CryptoProvider>>,
    built_in: Option<CryptoProvider>,
) -> Result<Arc<CryptoProvider>, NoProvider> {
    installed.cloned().or_else(|| built_in.map(Arc::new)).ok_or(NoProvider)
}

/// ring wins if both features are on, so that `tls` always means the same.
#[allow(deprecated, reason = "newer rustls deprecates ring, which has no post-quantum algorithms")]
fn built_in() -> Option<CryptoProvider> {
    #[cfg(feature = "tls")]
    return Some(rustls::crypto::ring::default_provider());
    #[cfg(all(feature = "tls-aws-lc-rs", not(feature = "tls")))]
    return Some(rustls::crypto::aws_lc_rs::default_provider());
    #[cfg(not(any(feature = "tls", feature = "tls-aws-lc-rs")))]
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_any_provider_the_error_says_what_to_do() {
        let error = choose(None, None).unwrap_err().to_string();
        for way_out in ["install_default()", "`tls`", "`tls-aws-lc-rs`"] {
            assert!(error.contains(way_out), "{error}");
        }
    }
}
