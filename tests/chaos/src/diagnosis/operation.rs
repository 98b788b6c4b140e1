//! The effect that a Redis command has on a key, if it succeeds.

/// The value of a word that the excerpt or the script does not show.
pub(super) const UNKNOWN: &str = "…";

/// Commands that read their first argument.
const READS: [&str; 10] =
    ["EXISTS", "GET", "HEXISTS", "HGET", "HGETALL", "MGET", "PTTL", "TTL", "TYPE", "WATCH"];
/// Commands whose first argument is no key.
const KEYLESS: [&str; 10] =
    ["DISCARD", "EXEC", "KEYS", "MULTI", "PUBLISH", "SCAN", "SPUBLISH", "TIME", "WAIT", "WAITAOF"];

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
        let (&key, rest) = arguments.split_first().filter(|_| !KEYLESS.contains(&name))?;
        let word = |index: usize| rest.get(index).copied().filter(|&word| word != UNKNOWN);
        let (effect, value) = match name {
            "SET" => (set(rest.get(1..).unwrap_or_default()), word(0)),
            "SETNX" | "MSETNX" => (Effect::Create(Ttl::None), word(0)),
            "GETSET" => (Effect::Overwrite(Ttl::None), word(0)),
            "SETEX" => (Effect::Overwrite(ttl(word(0), SECOND)), word(1)),
            "PSETEX" => (Effect::Overwrite(ttl(word(0), MILLISECOND)), word(1)),
            "EXPIRE" => (Effect::Expire(ttl(word(0), SECOND)), None),
            "PEXPIRE" => (Effect::Expire(ttl(word(0), MILLISECOND)), None),
            "EXPIREAT" | "PEXPIREAT" => (Effect::Expire(Ttl::Unknown), None),
            "PERSIST" => (Effect::Expire(Ttl::None), None),
            "DEL" | "UNLINK" | "GETDEL" => (Effect::Delete, None),
            "INCR" | "INCRBY" | "HINCRBY" => (Effect::Increment, None),
            _ if READS.contains(&name) => (Effect::Read, None),
            _ => (Effect::Unknown, None),
        };
        Some(Self { key, effect, value, checks_owner: false })
    }

    pub(super) const fn ttl(&self) -> Option<Ttl> {
        match self.effect {
            Effect::Create(ttl) | Effect::Overwrite(ttl) | Effect::Expire(ttl) => Some(ttl),
            _ => None,
        }
    }

    pub(super) const fn sets_key(&self) -> bool {
        matches!(self.effect, Effect::Create(_) | Effect::Overwrite(_))
    }
}

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;

fn set(options: &[&str]) -> Effect {
    let position = |name: &str| options.iter().position(|word| word.eq_ignore_ascii_case(name));
    let after = |name: &str, unit| position(name).map(|index| ttl(options.get(index + 1).copied(), unit));
    let is_unknown = ["EXAT", "PXAT", "KEEPTTL"].into_iter().any(|name| position(name).is_some());
    let ttl = after("PX", MILLISECOND).or_else(|| after("EX", SECOND));
    let has_hidden_option =
        options.iter().filter(|&&word| word == UNKNOWN).count() > usize::from(ttl == Some(Ttl::Unknown));
    let ttl = ttl.unwrap_or(if is_unknown || has_hidden_option { Ttl::Unknown } else { Ttl::None });
    match position("NX") {
        Some(_) => Effect::Create(ttl),
        None if has_hidden_option || position("IFEQ").is_some() => Effect::Unknown,
        None => Effect::Overwrite(ttl),
    }
}

fn ttl(amount: Option<&str>, unit: u64) -> Ttl {
    let amount = amount.and_then(|word| word.parse::<i64>().ok());
    amount.map_or(Ttl::Unknown, |amount| Ttl::Nanos(amount.max(0).unsigned_abs().saturating_mul(unit)))
}
