//! The exemptions from absolute limits, and the cells that are stated as unsafe.
//!
//! Each entry quotes the sentence of the manual that states it. A test checks the quotes.

use crate::cell::Cell;
use crate::figures::Figure;

/// The absolute limits that a cell need not keep, each with a quote from `docs/protocol.md`.
/// The cause must lie in the store itself, or in safety.
const EXEMPTIONS: &[(&str, Figure, &str)] = &[
    ("sentinel/killed", Figure::LeadersStopped, SLOW_FAILOVER),
    ("sentinel/frozen", Figure::LeadersStopped, SLOW_FAILOVER),
    ("cluster/killed", Figure::LeadersStopped, SLOW_FAILOVER),
    ("cluster/frozen", Figure::LeadersStopped, SLOW_FAILOVER),
    ("sentinel/power-loss", Figure::LeadersStopped, SLOW_FAILOVER),
    ("cluster/power-loss", Figure::LeadersStopped, SLOW_FAILOVER),
    ("zookeeper/power-loss", Figure::LeadersStopped, SLOW_ELECTION),
    ("zookeeper/isolated-leader", Figure::LeadersStopped, SLOW_ELECTION),
];
const SLOW_ELECTION: &str = "ZooKeeper takes 10 s by default to replace a leader that has fallen silent";
const SLOW_FAILOVER: &str =
    "Sentinel and Cluster need more than 2 s to replace a master that has died or hangs";

/// The cells that may have two holders, each with a quote from `docs/protocol.md`.
const UNSAFE_CELLS: &[(&str, &str)] = &[
    ("one-redis/killed", "A client without the guard"),
    ("one-memcached/killed", "A client without the guard"),
    ("one-memcached/restarted", "A client without the guard"),
    ("sentinel/emptied", "A client without the guard"),
    ("cluster/emptied", "a lock can have two holders until its next renewal"),
    ("sentinel/killed", LOST_IN_FAILOVER),
    ("sentinel/frozen", LOST_IN_FAILOVER),
    ("cluster/killed", LOST_IN_FAILOVER),
    ("cluster/frozen", LOST_IN_FAILOVER),
    ("cluster/power-loss", LOST_IN_FAILOVER),
    ("cluster/partition", "former master is cut off, and keeps granting"),
];
const LOST_IN_FAILOVER: &str = "[a failover](sentinel.md) can lose a lock that was just granted";

pub(crate) fn is_exempt(cell: Cell, figure: Figure) -> bool {
    EXEMPTIONS.iter().any(|&(name, exempt, _)| exempt == figure && cell.matches(name))
}

pub(crate) fn is_stated_unsafe(cell: Cell) -> bool {
    UNSAFE_CELLS.iter().any(|(name, _)| cell.matches(name))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn assert_documented(cell: &str, page: &str, quote: &str) {
        Cell::named(cell);

        let text =
            fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).unwrap();
        let words: Vec<_> = text.split_whitespace().collect();
        assert!(words.join(" ").contains(quote), "{page} lacks {quote:?}, on which {cell} relies");
    }

    #[test]
    fn exemptions_are_documented() {
        for (cell, _, quote) in EXEMPTIONS {
            assert_documented(cell, "docs/protocol.md", quote);
        }
    }

    #[test]
    fn election_cells_use_the_advised_settings() {
        let name = "etcd/election-killed";
        let cell = Cell::named(name);
        let cautious = cell.cautious_leaders();

        let advice = format!(
            "use a TTL of {} s with the default `stop_margin`, and {} s with the command, whose default margin is then {} s",
            cell.leader_ttl().as_secs(),
            cautious.ttl.as_secs(),
            cautious.margin.as_secs_f64()
        );
        assert_documented(name, "docs/choosing.md", &advice);
    }

    #[test]
    fn unsafe_cells_are_documented() {
        for (cell, quote) in UNSAFE_CELLS {
            assert_documented(cell, "docs/protocol.md", quote);
        }
    }
}
