//! The differences between the versions of memcached, as far as locks are concerned.

use super::stats::Stats;

/// How a server differs from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Quirks {
    /// Before 1.6.13 `md` fails with every CAS value.
    pub(super) refuses_to_delete: bool,
    /// Since 1.6.25 `flush_all` may spare items that were read in the same second.
    pub(super) flush_spares_what_is_read: bool,
}

impl Quirks {
    pub(super) fn of(version: (u32, u32, u32), settings: &Stats) -> Self {
        let takes_flushes = settings.field("flush_enabled") != Some("no");
        Self {
            refuses_to_delete: version < (1, 6, 13),
            flush_spares_what_is_read: version >= (1, 6, 25) && takes_flushes,
        }
    }
}

/// The numbers of a version such as `1.6.18` or `1.6.0-rc1`.
pub(super) fn numbers(version: &str) -> Option<(u32, u32, u32)> {
    let mut parts = version.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().ok());
    let major = parts.next()??;
    let minor = parts.next()??;
    let patch = parts.next().flatten().unwrap_or(0);
    Some((major, minor, patch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        assert_eq!(numbers("1.6.18"), Some((1, 6, 18)));
        assert_eq!(numbers("1.6.0-rc1"), Some((1, 6, 0)));
        assert_eq!(numbers("1.6"), Some((1, 6, 0)));
        assert_eq!(numbers("1.6.12_4_gd3e6"), Some((1, 6, 12)));
        for odd in ["", "1", "x.6", "mcrouter 1.0", "1.x"] {
            assert_eq!(numbers(odd), None, "{odd}");
        }
    }

    #[test]
    fn quirks_follow_version_and_settings() {
        let settings = |value: &str| Stats::of(&[&format!("flush_enabled {value}")]);
        assert!(Quirks::of((1, 6, 25), &settings("yes")).flush_spares_what_is_read);
        assert!(!Quirks::of((1, 6, 25), &settings("no")).flush_spares_what_is_read);
        assert!(!Quirks::of((1, 6, 24), &settings("yes")).flush_spares_what_is_read);
        assert!(Quirks::of((1, 6, 12), &Stats::default()).refuses_to_delete);
        assert!(!Quirks::of((1, 6, 13), &Stats::default()).refuses_to_delete);
    }
}
