//! Reads the effect of a Lua script from its calls of Redis commands. The script is not run.
//!
//! The usual scripts to acquire, renew and release are understood. Any other write has an unknown effect.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use super::operation::{Effect, Operation, Ttl, UNKNOWN};

/// A script with more calls has an unknown effect.
const MAX_CALLS: usize = 16;
/// The most arguments of a call, and the most characters of each, that are kept.
const MAX_ARGUMENTS: usize = 8;
const MAX_LITERAL: usize = 96;
/// The most characters of the source that are kept.
const MAX_SOURCE: usize = 600;
/// A longer source has an unknown effect. The bound keeps the proxies fast.
const MAX_PARSED_BYTES: usize = 8 * 1024;

#[derive(Debug)]
pub(super) struct LuaScript {
    /// A hash of the source.
    pub(super) id: u64,
    /// The start of the source, on one line.
    pub(super) excerpt: String,
    /// `None` if the script is too complex.
    calls: Option<Vec<Call>>,
    /// The values that the script compares with something.
    compared: Vec<Term>,
}

#[derive(Debug)]
struct Call {
    name: String,
    arguments: Vec<Term>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Term {
    Literal(String),
    Key(usize),
    Argument(usize),
    Unknown,
}

impl LuaScript {
    pub(super) fn parse(source: &str) -> Self {
        let mut characters = source.split_whitespace().flat_map(|word| word.chars().chain([' ']));
        let mut excerpt = characters.by_ref().take(MAX_SOURCE).collect::<String>().trim_end().to_owned();
        excerpt.extend(characters.next().map(|_| '…'));
        let id = BuildHasherDefault::<DefaultHasher>::default().hash_one(source);
        if source.len() > MAX_PARSED_BYTES {
            return Self { id, excerpt, calls: None, compared: Vec::new() };
        }
        let tokens = tokens(source);
        let variables = variables(&tokens);
        let comparisons = (0..tokens.len()).filter(|&index| matches!(tokens[index], "==" | "~="));
        let operands = comparisons.flat_map(|index| {
            let before = [4, 1].map(|length| &tokens[index.saturating_sub(length)..index]);
            let after = [4, 1].map(|length| &tokens[index + 1..tokens.len().min(index + 1 + length)]);
            before.into_iter().chain(after).map(|operand| term(operand, &variables))
        });
        let is_value = |term: &Term| match term {
            Term::Literal(text) => !matches!(text.as_str(), "0" | "1"),
            term => matches!(term, Term::Argument(_)),
        };
        let compared = operands.filter(is_value).take(MAX_ARGUMENTS).collect();
        Self { id, excerpt, calls: calls(&tokens, &variables), compared }
    }

    /// The estimated memory.
    pub(super) fn bytes(&self) -> usize {
        let terms = self.calls.iter().flatten().flat_map(|call| &call.arguments).chain(&self.compared);
        let text = |term: &Term| if let Term::Literal(text) = term { text.len() } else { 0 };
        self.excerpt.len() + terms.map(|term| 2 * size_of::<Term>() + text(term)).sum::<usize>()
    }

    /// Returns one operation for each key, or `None` if the effect is unknown.
    pub(super) fn operations<'a>(
        &'a self,
        keys: &[&'a str],
        values: &[&'a str],
    ) -> Option<Vec<Operation<'a>>> {
        let word = |term: &'a Term| match term {
            Term::Literal(text) => text,
            Term::Key(index) => keys.get(*index).copied().unwrap_or(UNKNOWN),
            Term::Argument(index) => values.get(*index).copied().unwrap_or(UNKNOWN),
            Term::Unknown => UNKNOWN,
        };
        let mut owner = self.compared.iter().map(word).find(|&word| word != UNKNOWN);
        let mut all = Vec::new();
        for call in self.calls.as_ref()? {
            let words: Vec<&str> = call.arguments.iter().map(word).collect();
            let Some(mut operation) = Operation::parse(&call.name, &words) else { continue };
            // A lock in a hash has its owner as the field.
            let field = words.get(1).copied().filter(|&word| word != UNKNOWN);
            match call.name.as_str() {
                "HEXISTS" => owner = field.or(Some(UNKNOWN)),
                // The script may check the owner in a way that is not understood.
                "GET" | "HGET" | "MGET" | "HGETALL" => owner = owner.or(Some(UNKNOWN)),
                "HSET" | "HINCRBY" if words.get(2).is_some_and(|amount| amount.starts_with('-')) => continue,
                "HSET" | "HINCRBY" => {
                    (operation.effect, operation.value) = (Effect::Overwrite(Ttl::None), field)
                }
                _ => {}
            }
            if operation.key == UNKNOWN && operation.effect != Effect::Read {
                return None;
            }
            all.push(operation);
        }
        let mut operations: Vec<Operation<'a>> = Vec::new();
        for key in all.iter().map(|operation| operation.key) {
            if operations.iter().all(|operation| operation.key != key) {
                operations.push(combine(key, &all, owner));
            }
        }
        Some(operations)
    }
}

/// The effect of all calls on one key.
fn combine<'a>(key: &'a str, all: &[Operation<'a>], owner: Option<&'a str>) -> Operation<'a> {
    let find = |test: fn(&Operation<'a>) -> bool| all.iter().find(|one| one.key == key && test(one));
    let has = |test| find(test).is_some();
    // The read may use another expression for the same key.
    let reads = all.iter().any(|one| one.effect == Effect::Read && [key, UNKNOWN].contains(&one.key));
    let expiry = find(|one| matches!(one.effect, Effect::Expire(_))).and_then(Operation::ttl);
    let set = find(|one| matches!(one.effect, Effect::Create(_))).or_else(|| find(Operation::sets_key));
    let deletes = has(|one| one.effect == Effect::Delete);
    let effect = match set {
        _ if has(|one| one.effect == Effect::Unknown) => Effect::Unknown,
        Some(_) if deletes => Effect::Unknown,
        _ if has(|one| one.effect == Effect::Increment) => Effect::Increment,
        Some(set) => {
            let ttl = set.ttl().filter(|&ttl| ttl != Ttl::None).or(expiry).unwrap_or(Ttl::None);
            let is_conditional = reads || matches!(set.effect, Effect::Create(_));
            if is_conditional { Effect::Create(ttl) } else { Effect::Overwrite(ttl) }
        }
        None if deletes => Effect::Delete,
        None => expiry.map_or(Effect::Read, Effect::Expire),
    };
    let owner = owner.filter(|_| reads);
    Operation { key, effect, value: set.map_or(owner, |set| set.value), checks_owner: owner.is_some() }
}

/// Splits a source into names, numbers, quoted strings and operators, and drops its comments.
fn tokens(source: &str) -> Vec<&str> {
    let (mut rest, mut tokens) = (source.trim_start(), Vec::new());
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    while let Some(first) = rest.chars().next() {
        let through = |end: &str| rest[1..].find(end).map_or(rest.len(), |index| 1 + index + end.len());
        let length = match first {
            '-' if rest.starts_with("--[[") => through("]]"),
            '-' if rest.starts_with("--") => through("\n"),
            '\'' => through("'"),
            '"' => through("\""),
            '=' | '~' | '<' | '>' if rest[1..].starts_with('=') => 2,
            _ if is_word(first) => rest.find(|character| !is_word(character)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        tokens.extend((!rest.starts_with("--")).then(|| &rest[..length]));
        rest = rest[length..].trim_start();
    }
    tokens
}

/// The variables that stand for a key or an argument. A loop over `KEYS` counts for its first key.
fn variables<'a>(tokens: &[&'a str]) -> HashMap<&'a str, Term> {
    let mut variables = HashMap::new();
    for index in 0..tokens.len() {
        match &tokens[index..] {
            [name, "in", "ipairs" | "pairs", "(", "KEYS", ")", ..] => {
                drop(variables.insert(*name, Term::Key(0)))
            }
            ["local", rest @ ..] => {
                let Some(equals) = rest.iter().take(2 * MAX_ARGUMENTS).position(|&token| token == "=") else {
                    continue;
                };
                let mut values = &rest[equals + 1..];
                for name in rest[..equals].split(|&token| token == ",") {
                    let length = if values.get(1) == Some(&"(") { 7 } else { 4 };
                    let (Some((value, after)), [name]) = (values.split_at_checked(length), name) else {
                        break;
                    };
                    if !matches!(after.first(), Some(&("." | "+" | "-" | "*" | "/"))) {
                        variables.insert(*name, term(value, &variables));
                    }
                    let Some(after) = after.strip_prefix(&[","]) else { break };
                    values = after;
                }
            }
            _ => {}
        }
    }
    variables
}

fn calls(tokens: &[&str], variables: &HashMap<&str, Term>) -> Option<Vec<Call>> {
    let mut calls = Vec::new();
    for index in (0..tokens.len()).filter(|&index| matches!(tokens[index], "call" | "pcall")) {
        // Any other use, such as an alias, hides calls.
        let mut terms = arguments(tokens[index + 1..].strip_prefix(&["("])?).map(|one| term(one, variables));
        let Some(Term::Literal(name)) = terms.next().filter(|_| calls.len() < MAX_CALLS) else { return None };
        calls.push(Call { name: name.to_ascii_uppercase(), arguments: terms.take(MAX_ARGUMENTS).collect() });
    }
    Some(calls)
}

/// Splits the tokens after an opening parenthesis at their commas, up to the closing one.
fn arguments<'a, 'b>(tokens: &'a [&'b str]) -> impl Iterator<Item = &'a [&'b str]> {
    let (mut depth, mut start, mut all) = (0_usize, 0, Vec::new());
    for (index, &token) in tokens.iter().enumerate() {
        match (token, depth) {
            ("," | ")", 0) => {
                all.push(&tokens[start..index]);
                start = index + 1;
                if token == ")" {
                    break;
                }
            }
            ("(" | "{", _) => depth += 1,
            (")" | "}", _) => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    all.into_iter()
}

fn term(tokens: &[&str], variables: &HashMap<&str, Term>) -> Term {
    // A loop variable counts for the first element.
    let index = |word: &str| word.parse::<usize>().map_or(Some(0), |number| number.checked_sub(1));
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let literal =
        |text: &str| if text.len() > MAX_LITERAL { Term::Unknown } else { Term::Literal(text.to_owned()) };
    match tokens {
        ["KEYS", "[", word, "]"] => index(word).map_or(Term::Unknown, Term::Key),
        ["ARGV", "[", word, "]"] if is_number(word) => index(word).map_or(Term::Unknown, Term::Argument),
        ["tonumber" | "tostring", "(", inner @ .., ")"] if inner.len() <= 4 => term(inner, variables),
        ["-", word] if is_number(word) => literal(&format!("-{word}")),
        [word] if is_number(word) => literal(word),
        [word] if word.starts_with(['\'', '"']) => literal(word.trim_matches(['\'', '"'])),
        [name] => variables.get(name).cloned().unwrap_or(Term::Unknown),
        _ => Term::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn effect(source: &str) -> Option<(Effect, Option<String>, bool)> {
        let script = LuaScript::parse(source);
        let operation =
            script.operations(&["job"], &["me", "5"])?.into_iter().find(|one| one.key == "job")?;
        Some((operation.effect, operation.value.map(str::to_owned), operation.checks_owner))
    }

    #[test]
    fn usual_scripts_are_understood() {
        let (ttl, me) = (Ttl::Nanos(5_000_000), || Some("me".to_owned()));
        let cases = [
            ("if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end", Effect::Delete, me(), true),
            ("if redis.call('get', KEYS[1]) then return redis.call('del', KEYS[1]) end", Effect::Delete, Some(UNKNOWN.to_owned()), true),
            ("-- redis.call('del', KEYS[1])\nreturn redis.call('pexpire', KEYS[1], ARGV[2])", Effect::Expire(ttl), None, false),
            ("local k, v = KEYS[1], ARGV[1] return redis.call(\"SET\", k, v, 'PX', tonumber(ARGV[2]))", Effect::Overwrite(ttl), me(), false),
            (
                "for i, key in ipairs(KEYS) do if redis.call('exists', key) == 1 then return 0 end end
                 for i, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end return #KEYS",
                Effect::Create(ttl), me(), false,
            ),
            (
                "if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[1]) == 1 then
                 redis.call('hincrby', KEYS[1], ARGV[1], 1); redis.call('pexpire', KEYS[1], ARGV[2]); return nil end",
                Effect::Create(ttl), me(), true,
            ),
            ("redis.call('set', KEYS[1], ARGV[1], unpack(options))", Effect::Unknown, None, false),
        ];
        for (source, expected, value, checks_owner) in cases {
            assert_eq!(effect(source), Some((expected, value, checks_owner)), "{source}");
        }
    }

    #[test]
    fn hidden_calls_have_no_known_effect() {
        for source in [
            "local f = redis.call f('del', KEYS[1])",
            "redis.call(ARGV[1], KEYS[1])",
            "redis.call('del', KEYS[1] .. x)",
        ] {
            assert_eq!(effect(source), None, "{source}");
        }
    }

    proptest! {
        #[test]
        fn any_source_parses(source in r#"(local |redis\.call\(|KEYS\[|ARGV\[|--|[\[\]()'",=~ 01aä\n-]){0,40}"#) {
            effect(&source);
        }
    }
}
