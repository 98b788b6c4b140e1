//! Works out from `INFO` how full a server is, and whether it can free memory by evicting keys. No
//! I/O.

use super::findings;
use crate::backend::redis::codec::server_info::field;
use crate::node::{Finding, Forecast, Hazard, Level};

/// Up to this many keys with a TTL do not indicate a cache, because locks and fencing counters have
/// a TTL too.
const FEW_KEYS: u64 = 16;

const NO_CACHE_ADVICE: &str = "its policy evicts only keys with a TTL, and few of its keys have one, \
    so raise maxmemory, or move the data without a TTL elsewhere";

/// The memory of one server.
pub(super) struct Memory<'a> {
    policy: &'a str,
    /// The bytes that count towards the limit.
    used: u64,
    /// Zero if there is no limit.
    limit: u64,
    /// `None` if the server does not report them.
    keys: Option<KeyCounts>,
    /// Whether the server has evicted a key since its statistics were last reset.
    has_evicted: bool,
}

/// Key counts, summed over all databases.
#[derive(Default, Clone, Copy)]
struct KeyCounts {
    all: u64,
    expiring: u64,
}

impl<'a> Memory<'a> {
    /// Parses the output of `INFO`. Returns `None` if it lacks the eviction policy, the memory
    /// usage or the limit.
    pub(super) fn from_info(info: &'a str) -> Option<Self> {
        let number = |name| field(info, name)?.parse::<u64>().ok();

        // Subtract the buffers for replicas and the AOF. They can be large, and do not count
        // towards the limit.
        let buffers = number("mem_not_counted_for_evict").unwrap_or(0);
        Some(Self {
            policy: field(info, "maxmemory_policy")?,
            used: number("used_memory")?.saturating_sub(buffers),
            limit: number("maxmemory")?,
            keys: KeyCounts::from_info(info),
            has_evicted: number("evicted_keys").is_some_and(|count| count > 0),
        })
    }

    /// The finding for nearly full memory, if any. A cache gets it too, because it can evict locks.
    pub(super) fn finding(&self) -> Option<Finding> {
        self.usage().finding
    }

    /// Rates how close the server is to refusing locks.
    pub(super) fn forecast(&self) -> Forecast {
        if self.policy == "noeviction" {
            return self.usage();
        }
        if self.evicts_only_expiring() && !self.has_expiring_data() {
            return self.usage().with_advice(NO_CACHE_ADVICE);
        }

        // A cache that evicts is normally full, and keeps granting locks.
        Forecast::harmless(Hazard::Memory)
    }

    /// Whether the server makes room at its limit, instead of refusing writes.
    fn can_evict(&self) -> bool {
        if self.policy == "noeviction" {
            return false;
        }

        let Some(keys) = self.keys else { return true };
        let evictable = if self.evicts_only_expiring() { keys.expiring } else { keys.all };
        evictable > 0
    }

    fn usage(&self) -> Forecast {
        // Usage at the limit is reported as a node that cannot grant locks. A cache only exceeds
        // its limit until it has evicted keys, so cap its usage just below the limit.
        let used = if self.can_evict() { self.used.min(self.limit.saturating_sub(1)) } else { self.used };

        let finding = findings::memory_nearly_full(used, self.limit);
        Forecast::new(Hazard::Memory, Level::of_usage(self.used, self.limit), finding)
    }

    fn evicts_only_expiring(&self) -> bool {
        self.policy.starts_with("volatile-")
    }

    /// Whether evicting keys with a TTL is likely to free enough memory. `INFO` only gives the
    /// number of such keys, not their size. If in doubt, this returns `true`, because a false alert
    /// is worse than a missing one.
    fn has_expiring_data(&self) -> bool {
        let Some(keys) = self.keys else { return true };

        // The server has made room before, and still has keys to evict. A cache of a few large
        // values looks like this.
        if self.has_evicted && keys.expiring > 0 {
            return true;
        }

        let permanent = keys.all.saturating_sub(keys.expiring);
        keys.expiring > FEW_KEYS || keys.expiring >= permanent
    }
}

impl KeyCounts {
    /// Adds up lines such as `db0:keys=3,expires=1,avg_ttl=9000`. An empty database has no line.
    fn from_info(info: &str) -> Option<Self> {
        // Later sections also have lines that begin with `db`, such as `Keysizes` in Redis 8.
        let (_, rest) = info.split_once("# Keyspace")?;
        let section = rest.lines().take_while(|line| !line.starts_with('#'));

        let mut counts = Self::default();
        for line in section.filter(|line| line.starts_with("db")) {
            counts.all = counts.all.saturating_add(count(line, "keys=")?);
            counts.expiring = counts.expiring.saturating_add(count(line, "expires=")?);
        }
        Some(counts)
    }
}

fn count(line: &str, name: &str) -> Option<u64> {
    line.split([':', ',']).find_map(|pair| pair.strip_prefix(name))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::tests::recorded::RECORDINGS;

    /// A server with a limit of 1,000 bytes, and `more` at the end of its INFO.
    fn memory(policy: &str, used: u64, more: &str) -> Memory<'static> {
        let info = format!("maxmemory_policy:{policy}\r\nused_memory:{used}\r\nmaxmemory:1000\r\n{more}");
        Memory::from_info(info.leak()).unwrap()
    }

    fn keyspace(keys: u64, expiring: u64) -> String {
        format!("# Keyspace\r\ndb0:keys={keys},expires={expiring},avg_ttl=0\r\n")
    }

    fn is_reported_as_full(memory: &Memory<'_>) -> bool {
        memory.finding().and_then(|found| found.about("a:1".into()).error()).is_some()
    }

    #[test]
    fn every_version_warns_if_it_can_evict_too_little() {
        for recording in RECORDINGS {
            let info = recording.section("cache");
            let memory = Memory::from_info(&info).unwrap();

            let counts = memory.keys.map(|keys| (keys.all, keys.expiring));
            assert_eq!(counts, Some((2_002, 1)), "{}", recording.name);
            assert_eq!(memory.forecast().finding.unwrap().advice(), Some(NO_CACHE_ADVICE));
        }
    }

    #[test]
    fn buffers_do_not_count() {
        let buffering = memory("noeviction", 5_000, "mem_not_counted_for_evict:4500\r\n");

        assert!(buffering.finding().is_none());
        assert_eq!(buffering.forecast().level, Level::WellBelow);
    }

    #[test]
    fn volatile_policy_needs_data_with_a_ttl() {
        for (keys, expiring, warns) in [
            (5, 2, true),
            (60, 2, true),
            // A few large values, which all have a TTL.
            (18, 15, false),
            // Large pages with a TTL, beside many tiny counters without one.
            (21_500, 1_500, false),
            (60, 30, false),
        ] {
            let more = keyspace(keys, expiring);

            let warning = memory("volatile-lru", 990, &more).forecast().finding;

            assert_eq!(warning.is_some(), warns, "{more}");
            assert!(memory("allkeys-lru", 990, &more).forecast().finding.is_none());
        }
    }

    #[test]
    fn server_that_evicts_is_a_cache_while_it_has_keys_with_a_ttl() {
        for (evicted, expiring, warns) in [(0, 8, true), (1, 8, false), (1, 0, true)] {
            let more = format!("evicted_keys:{evicted}\r\n{}", keyspace(100, expiring));

            let warning = memory("volatile-lru", 990, &more).forecast().finding;

            assert_eq!(warning.is_some(), warns, "{more}");
        }
    }

    #[test]
    fn cache_in_another_database_counts() {
        let more = keyspace(3, 2) + "db7:keys=500,expires=500,avg_ttl=0,subexpiry=0\r\n";
        assert!(memory("volatile-ttl", 990, &more).forecast().finding.is_none());
    }

    #[test]
    fn hidden_keyspace_counts_as_a_cache() {
        let hidden = memory("volatile-lru", 1_001, "");
        assert!(hidden.forecast().finding.is_none() && !is_reported_as_full(&hidden));
    }

    #[test]
    fn memory_is_exhausted_only_without_keys_to_evict() {
        for (policy, used, keys, is_exhausted) in [
            ("noeviction", 999, keyspace(5, 5), false),
            ("noeviction", 1_001, keyspace(5, 5), true),
            ("volatile-lru", 1_001, keyspace(5, 1), false),
            ("volatile-lru", 1_001, keyspace(5, 0), true),
            ("allkeys-lru", 1_001, keyspace(5, 0), false),
            ("allkeys-lru", 1_001, "# Keyspace\r\n".to_owned(), true),
        ] {
            assert_eq!(is_reported_as_full(&memory(policy, used, &keys)), is_exhausted, "{policy}: {keys}");
        }
    }
}
