//! Chooses the crypto provider for TLS: the one that the program has installed in rustls, or else
//! the one selected by a cargo feature. We never install a provider, because the process-wide
//! default is the program's choice.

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

/// Returns the provider to use. The result is not cached, because a program may install its
/// provider later.
pub(crate) fn provider() -> Result<Arc<CryptoProvider>, NoProvider> {
    choose(CryptoProvider::get_default(), built_in())
}

fn choose(
    installed: Option<&Arc<CryptoProvider>>,
    built_in: Option<CryptoProvider>,
) -> Result<Arc<CryptoProvider>, NoProvider> {
    installed.cloned().or_else(|| built_in.map(Arc::new)).ok_or(NoProvider)
}

/// The provider selected by cargo features. If both are enabled, ring wins, so that the `tls`
/// feature always selects the same provider.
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
