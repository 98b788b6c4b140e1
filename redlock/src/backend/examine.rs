//! Helpers for the examination of a node's configuration.

#[cfg(feature = "_server")]
pub(crate) mod diagnosis;
pub(crate) mod findings;

/// The first two numbers of a version such as `7.0.15` or `3.6.0-rc.1`.
pub(crate) fn version_numbers(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split(['.', '-']).map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}
