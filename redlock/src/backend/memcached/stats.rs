//! The reply to `stats` or `stats settings`.

/// The names and values of statistics or settings. A server sends about a hundred, so they share
/// one allocation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Stats {
    /// All lines, each of the form `name value`, with nothing between them.
    text: String,
    /// The end of each line in `text`.
    ends: Vec<usize>,
}

impl Stats {
    #[cfg(test)]
    pub(super) fn of(lines: &[&str]) -> Self {
        let mut stats = Self::default();
        lines.iter().for_each(|line| stats.push(line));
        stats
    }

    /// Adds a line of the form `name value`.
    pub(super) fn push(&mut self, line: &str) {
        self.text.push_str(line);
        self.ends.push(self.text.len());
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The value with this name.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        let mut start = 0;
        for &end in &self.ends {
            // Testing for the space first rules out most lines without comparing their names.
            if let Some(b' ') = self.text.as_bytes()[start..end].get(name.len())
                && let Some(rest) = self.text[start..end].strip_prefix(name)
            {
                return Some(&rest[1..]);
            }
            start = end;
        }
        None
    }

    /// The value with this name, parsed as a number.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_needs_the_whole_name_on_one_line() {
        let stats = Stats::of(&["evictions_nomem 1", "evict", "ions 2", "é é", "evictions 3 4"]);

        assert_eq!(stats.field("evictions"), Some("3 4"));
        assert_eq!(stats.number("ions"), Some(2));
        assert_eq!(["evict", "nomem", "ab"].map(|name| stats.field(name)), [None; 3]);
    }
}
