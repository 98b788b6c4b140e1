//! The effect that a Redis command has on a key, if it succeeds.

/// The value of a word that the excerpt or the script does not show.
pub(super) const UNKNOWN: &str = "…";

/// Commands that read their first argument.
const READS: [&str; 10] =
    ["EXISTS", "GET", "HEXISTS", "HGET", "HGETALL", "MGET", "PTTL", "TTL", "TYPE", "WATCH"];
/// Commands whose first argument is no key.
const KEYLESS: [&str; 10] =
    ["DISCARD", "EXEC", "KEYS", "MULTI", "PUBLISH", "SCAN", "SPUBLISH", "TIME", "WAIT", "WAITAOF"];

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ttl {
    None,
    Nanos(u64),
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Sets the key if it is free. A script may also accept a key that has the client's value.
    Create(Ttl),
    /// Sets the key, whatever it contains.
    Overwrite(Ttl),
    Expire(Ttl),
    Delete,
    Increment,
    Read,
    /// Any other command, or a script that is too complex.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Operation<'a> {
    pub(super) key: &'a str,
    pub(super) effect: Effect,
    /// The value that is written, or the one that a script compares the key with.
    pub(super) value: Option<&'a str>,
    /// Whether a script reads the key, and compares it with a value, before it changes it.
    pub(super) checks_owner: bool,
}

impl<'a> Operation<'a> {
    /// `name` is in upper case.
    pub(super) fn parse(name: &str, arguments: &[&'a str]) -> Option<Self> {
        if KEYLESS.contains(&name) {
            return None;
        }

        // The first argument is the number of keys, and any of them may be the lock.
        if name == "MSETEX" {
            return Some(Self::unknown(UNKNOWN));
        }

        let (&key, rest) = arguments.split_first()?;
        let first = known_word(rest, 0);
        let second = known_word(rest, 1);

        let (effect, value) = match name {
            "SET" => (effect_of_set(rest.get(1..).unwrap_or_default()), first),
            "SETNX" | "MSETNX" => (Effect::Create(Ttl::None), first),
            "GETSET" => (Effect::Overwrite(Ttl::None), first),
            "SETEX" => (Effect::Overwrite(parse_ttl(first, SECOND)), second),
            "PSETEX" => (Effect::Overwrite(parse_ttl(first, MILLISECOND)), second),
            "EXPIRE" => (Effect::Expire(parse_ttl(first, SECOND)), None),
            "PEXPIRE" => (Effect::Expire(parse_ttl(first, MILLISECOND)), None),
            "EXPIREAT" | "PEXPIREAT" => (Effect::Expire(Ttl::Unknown), None),
            "PERSIST" => (Effect::Expire(Ttl::None), None),
            "DEL" | "UNLINK" | "GETDEL" => (Effect::Delete, None),
            "INCR" | "INCRBY" | "HINCRBY" => (Effect::Increment, None),
            _ if READS.contains(&name) => (Effect::Read, None),
            _ => (Effect::Unknown, None),
        };

        Some(Self { key, effect, value, checks_owner: false })
    }

    pub(super) const fn unknown(key: &'a str) -> Self {
        Self { key, effect: Effect::Unknown, value: None, checks_owner: false }
    }

    pub(super) const fn ttl(&self) -> Option<Ttl> {
        match self.effect {
            Effect::Create(ttl) | Effect::Overwrite(ttl) | Effect::Expire(ttl) => Some(ttl),
            _ => None,
        }
    }

    /// The TTL that it sets, if that is known and finite.
    pub(super) const fn ttl_nanos(&self) -> Option<u64> {
        match self.ttl() {
            Some(Ttl::Nanos(ttl)) => Some(ttl),
            _ => None,
        }
    }

    pub(super) const fn sets_key(&self) -> bool {
        matches!(self.effect, Effect::Create(_) | Effect::Overwrite(_))
    }
}

pub(super) fn known_word<'a>(words: &[&'a str], index: usize) -> Option<&'a str> {
    words.get(index).copied().filter(|&word| word != UNKNOWN)
}

fn effect_of_set(options: &[&str]) -> Effect {
    let relative_ttl = ttl_option(options, "PX", MILLISECOND).or_else(|| ttl_option(options, "EX", SECOND));
    let has_other_ttl = ["EXAT", "PXAT", "KEEPTTL"].into_iter().any(|name| has_option(options, name));

    // One unknown word may be the amount of the TTL. Any other one could be `NX` or a TTL.
    let unknown_words = options.iter().filter(|&&word| word == UNKNOWN).count();
    let unknown_amounts = usize::from(relative_ttl == Some(Ttl::Unknown));
    let has_hidden_option = unknown_words > unknown_amounts;

    let ttl = match relative_ttl {
        Some(ttl) => ttl,
        None if has_other_ttl || has_hidden_option => Ttl::Unknown,
        None => Ttl::None,
    };

    if has_option(options, "NX") {
        return Effect::Create(ttl);
    }
    if has_hidden_option || has_option(options, "IFEQ") {
        return Effect::Unknown;
    }

    Effect::Overwrite(ttl)
}

fn has_option(options: &[&str], name: &str) -> bool {
    options.iter().any(|word| word.eq_ignore_ascii_case(name))
}

fn ttl_option(options: &[&str], name: &str, unit: u64) -> Option<Ttl> {
    let index = options.iter().position(|word| word.eq_ignore_ascii_case(name))?;
    Some(parse_ttl(known_word(options, index + 1), unit))
}

fn parse_ttl(word: Option<&str>, unit: u64) -> Ttl {
    let Some(word) = word else { return Ttl::Unknown };
    let Ok(amount) = word.parse::<i64>() else { return Ttl::Unknown };

    // A negative TTL has ended already.
    Ttl::Nanos(amount.max(0).unsigned_abs().saturating_mul(unit))
}
