//! The record of a period. Its text is a format that all clients share.

/// A routine event that erases all period records of a built-in node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(dead_code, reason = "each belongs to one backend")]
pub(crate) enum PeriodLoss {
    /// A restart of its server: memcached.
    Restart,
    /// A reboot of this machine: a directory in memory.
    Reboot,
}

/// Records when a [`once_per`](crate::Lock::once_per) job last started, and when it is due again.
///
/// A node needs only the [version](PeriodRecord::version) and the [text](PeriodRecord::to_text).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeriodRecord {
    pub(crate) version: u64,
    /// All times are microseconds on the median clock of the nodes.
    pub(crate) started: u64,
    /// 0 if the start was cancelled or reset.
    pub(crate) due: u64,
    /// The record is needed until then, to outrank older ones.
    pub(crate) expires: u64,
    /// The description of the holder that wrote it.
    pub(crate) holder: String,
}

/// The start of every record: the number of its format.
const FORMAT: &str = "1 ";
/// A version is padded with zeros to this width.
const VERSION_DIGITS: usize = 17;

impl PeriodRecord {
    /// The length of the text up to the end of the version. These bytes sort as the versions do.
    pub(crate) const HEADER_BYTES: usize = FORMAT.len() + VERSION_DIGITS;

    /// Of two records of one name, the one with the greater version counts.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The text to store.
    pub fn to_text(&self) -> String {
        let Self { version, started, due, expires, holder } = self;
        format!("{FORMAT}{version:0VERSION_DIGITS$} {started} {due} {expires} {holder}")
    }

    /// Reads a stored text. Returns `None` if it is not a record.
    pub fn parse(stored: &[u8]) -> Option<Self> {
        // A version of another width would not sort correctly.
        if stored.get(Self::HEADER_BYTES) != Some(&b' ') {
            return None;
        }

        let text = std::str::from_utf8(stored).ok()?;
        let mut fields = text.strip_prefix(FORMAT)?.splitn(5, ' ');
        let version = fields.next()?.parse().ok()?;
        let started = fields.next()?.parse().ok()?;
        let due = fields.next()?.parse().ok()?;
        let expires = fields.next()?.parse().ok()?;
        let holder = fields.next()?.to_owned();

        Some(Self { version, started, due, expires, holder })
    }
}

#[test]
fn the_stored_format_is_fixed() {
    let record = PeriodRecord { version: 14, started: 1, due: 2, expires: 3, holder: "web 8 9 a b".into() };
    let text = "1 00000000000000014 1 2 3 web 8 9 a b";
    assert_eq!(record.to_text(), text);
    assert_eq!(PeriodRecord::parse(text.as_bytes()), Some(record));
    for invalid in ["", "1 14 1 2 3 x", "2 00000000000000014 1 2 3 x", "1 00000000000000014 1 2"] {
        assert_eq!(PeriodRecord::parse(invalid.as_bytes()), None, "{invalid}");
    }
}
