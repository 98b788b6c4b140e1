//! Reads the effect of a Lua script from its calls of Redis commands. The script is not run.
//!
//! The usual scripts to acquire, renew and release are understood. Any other write has an unknown
//! effect.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use super::operation::{Effect, Operation, Ttl, UNKNOWN, known_word};

/// A script with more calls has an unknown effect.
const MAX_CALLS: usize = 16;
/// The most arguments of a call, and the most characters of each, that are kept.
const MAX_ARGUMENTS: usize = 8;
const MAX_LITERAL: usize = 96;
/// The most characters of the source that are kept.
const MAX_SOURCE: usize = 600;
/// A longer source has an unknown effect. The bound keeps the proxies fast.
const MAX_PARSED_BYTES: usize = 8 * 1024;

/// The number of tokens in `ARGV[1]`, and in `tonumber(ARGV[1])`.
const ELEMENT_TOKENS: usize = 4;
const CONVERSION_TOKENS: usize = 7;

type Variables<'a> = HashMap<&'a str, Term>;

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
        let id = BuildHasherDefault::<DefaultHasher>::default().hash_one(source);
        let excerpt = excerpt(source);
        if source.len() > MAX_PARSED_BYTES {
            return Self { id, excerpt, calls: None, compared: Vec::new() };
        }

        let tokens = tokens(source);
        let variables = variables(&tokens);
        Self {
            id,
            excerpt,
            calls: calls(&tokens, &variables),
            compared: compared_values(&tokens, &variables),
        }
    }

    /// The estimated memory.
    pub(super) fn bytes(&self) -> usize {
        let arguments = self.calls.iter().flatten().flat_map(|call| &call.arguments);
        let terms: usize = arguments.chain(&self.compared).map(Term::bytes).sum();
        self.excerpt.len() + terms
    }

    /// Returns one operation for each key, or `None` if the effect is unknown.
    pub(super) fn operations<'a>(
        &'a self,
        keys: &[&'a str],
        values: &[&'a str],
    ) -> Option<Vec<Operation<'a>>> {
        let mut owner =
            self.compared.iter().map(|term| term.resolve(keys, values)).find(|&word| word != UNKNOWN);
        let mut calls = Vec::new();

        for call in self.calls.as_ref()? {
            let words: Vec<_> = call.arguments.iter().map(|term| term.resolve(keys, values)).collect();
            let Some(operation) = operation_of_call(&call.name, &words) else { continue };

            // A write to an unknown key may change any lock.
            if operation.key == UNKNOWN && operation.effect != Effect::Read {
                return None;
            }
            calls.push(operation);

            match call.name.as_str() {
                // A lock in a hash has its owner as the field.
                "HEXISTS" => owner = known_word(&words, 1).or(Some(UNKNOWN)),
                // The script may check the owner in a way that is not understood.
                "GET" | "HGET" | "MGET" | "HGETALL" => owner = owner.or(Some(UNKNOWN)),
                _ => {}
            }
        }

        let mut operations: Vec<Operation<'a>> = Vec::new();
        for call in &calls {
            if operations.iter().all(|operation| operation.key != call.key) {
                operations.push(combine(call.key, &calls, owner));
            }
        }

        Some(operations)
    }
}

impl Term {
    fn parse(tokens: &[&str], variables: &Variables<'_>) -> Self {
        match tokens {
            ["KEYS", "[", word, "]"] => element_index(word).map_or(Self::Unknown, Self::Key),
            ["ARGV", "[", word, "]"] if is_number(word) => {
                element_index(word).map_or(Self::Unknown, Self::Argument)
            }
            ["tonumber" | "tostring", "(", inner @ .., ")"] if inner.len() <= ELEMENT_TOKENS => {
                Self::parse(inner, variables)
            }

            ["-", word] if is_number(word) => Self::literal(&format!("-{word}")),
            [word] if is_number(word) => Self::literal(word),
            [word] if word.starts_with(['\'', '"']) => Self::literal(word.trim_matches(['\'', '"'])),

            [name] => variables.get(name).cloned().unwrap_or(Self::Unknown),
            _ => Self::Unknown,
        }
    }

    fn literal(text: &str) -> Self {
        if text.len() > MAX_LITERAL {
            return Self::Unknown;
        }

        Self::Literal(text.to_owned())
    }

    /// Its value in one call of the script.
    fn resolve<'a>(&'a self, keys: &[&'a str], values: &[&'a str]) -> &'a str {
        match self {
            Self::Literal(text) => text,
            Self::Key(index) => keys.get(*index).copied().unwrap_or(UNKNOWN),
            Self::Argument(index) => values.get(*index).copied().unwrap_or(UNKNOWN),
            Self::Unknown => UNKNOWN,
        }
    }

    fn may_be_owner(&self) -> bool {
        match self {
            // These are the replies of commands such as `EXISTS`.
            Self::Literal(text) => !matches!(text.as_str(), "0" | "1"),
            Self::Argument(_) => true,
            Self::Key(_) | Self::Unknown => false,
        }
    }

    fn bytes(&self) -> usize {
        let text = if let Self::Literal(text) = self { text.len() } else { 0 };
        2 * size_of::<Self>() + text
    }
}

/// Converts an index of Lua, which counts from 1.
fn element_index(word: &str) -> Option<usize> {
    match word.parse::<usize>() {
        Ok(number) => number.checked_sub(1),
        // A loop variable counts for the first element.
        Err(_) => Some(0),
    }
}

fn is_number(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_digit())
}

fn operation_of_call<'a>(name: &str, words: &[&'a str]) -> Option<Operation<'a>> {
    let operation = Operation::parse(name, words)?;
    if !matches!(name, "HSET" | "HINCRBY") {
        return Some(operation);
    }

    // A reentrant lock counts the holds of its owner in a field. A decrement alone does not release
    // it.
    let is_decrement = words.get(2).is_some_and(|amount| amount.starts_with('-'));
    if is_decrement {
        return None;
    }

    Some(Operation { effect: Effect::Overwrite(Ttl::None), value: known_word(words, 1), ..operation })
}

/// The operation that all calls on one key amount to.
fn combine<'a>(key: &'a str, calls: &[Operation<'a>], owner: Option<&'a str>) -> Operation<'a> {
    let on_key: Vec<_> = calls.iter().copied().filter(|call| call.key == key).collect();

    // The read may use another expression for the same key.
    let reads_key =
        calls.iter().any(|call| call.effect == Effect::Read && [key, UNKNOWN].contains(&call.key));
    let checked_owner = if reads_key { owner } else { None };

    let create = on_key.iter().find(|call| matches!(call.effect, Effect::Create(_)));
    let set = create.or_else(|| on_key.iter().find(|call| call.sets_key()));

    Operation {
        key,
        effect: combined_effect(&on_key, set, reads_key),
        value: set.map_or(checked_owner, |set| set.value),
        checks_owner: checked_owner.is_some(),
    }
}

/// `set` is the one among the `calls` that sets their key.
fn combined_effect(calls: &[Operation<'_>], set: Option<&Operation<'_>>, reads_key: bool) -> Effect {
    if calls.iter().any(|call| call.effect == Effect::Unknown) {
        return Effect::Unknown;
    }

    // The source does not show which of the two branches runs.
    let deletes = calls.iter().any(|call| call.effect == Effect::Delete);
    if deletes && set.is_some() {
        return Effect::Unknown;
    }

    if calls.iter().any(|call| call.effect == Effect::Increment) {
        return Effect::Increment;
    }
    if deletes {
        return Effect::Delete;
    }

    let expire = calls.iter().find(|call| matches!(call.effect, Effect::Expire(_)));
    let Some(set) = set else { return expire.map_or(Effect::Read, |expire| expire.effect) };

    let ttl = match set.ttl() {
        Some(Ttl::None) | None => expire.and_then(Operation::ttl).unwrap_or(Ttl::None),
        Some(ttl) => ttl,
    };
    let is_conditional = reads_key || matches!(set.effect, Effect::Create(_));
    if is_conditional { Effect::Create(ttl) } else { Effect::Overwrite(ttl) }
}

fn excerpt(source: &str) -> String {
    let mut characters = source.split_whitespace().flat_map(|word| word.chars().chain([' ']));
    let start: String = characters.by_ref().take(MAX_SOURCE).collect();

    let ellipsis = if characters.next().is_some() { "…" } else { "" };
    format!("{}{ellipsis}", start.trim_end())
}

/// Splits a source into names, numbers, quoted strings and operators, and drops its comments.
fn tokens(source: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = source.trim_start();

    while let Some(length) = first_token_length(rest) {
        let (token, after) = rest.split_at(length);
        if !token.starts_with("--") {
            tokens.push(token);
        }
        rest = after.trim_start();
    }

    tokens
}

fn first_token_length(text: &str) -> Option<usize> {
    let length = match text.chars().next()? {
        '-' if text.starts_with("--[[") => length_through(text, "]]"),
        '-' if text.starts_with("--") => length_through(text, "\n"),
        '\'' => length_through(text, "'"),
        '"' => length_through(text, "\""),
        '=' | '~' | '<' | '>' if text[1..].starts_with('=') => 2,
        first if is_in_word(first) => text.find(|character| !is_in_word(character)).unwrap_or(text.len()),
        first => first.len_utf8(),
    };

    Some(length)
}

/// The length of a string or a comment, including its terminator. The first byte opens it.
fn length_through(text: &str, terminator: &str) -> usize {
    match text[1..].find(terminator) {
        Some(index) => 1 + index + terminator.len(),
        None => text.len(),
    }
}

const fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// The variables that stand for a key or an argument. A loop over `KEYS` counts for its first key.
fn variables<'a>(tokens: &[&'a str]) -> Variables<'a> {
    let mut variables = Variables::new();

    for index in 0..tokens.len() {
        match &tokens[index..] {
            [name, "in", "ipairs" | "pairs", "(", "KEYS", ")", ..] => {
                variables.insert(*name, Term::Key(0));
            }
            ["local", declaration @ ..] => declare(declaration, &mut variables),
            _ => {}
        }
    }

    variables
}

/// Reads a declaration such as `key, ttl = KEYS[1], tonumber(ARGV[2])`, as far as it has that form.
fn declare<'a>(tokens: &[&'a str], variables: &mut Variables<'a>) {
    let Some(equals) = tokens.iter().take(2 * MAX_ARGUMENTS).position(|&token| token == "=") else { return };
    let mut values = &tokens[equals + 1..];

    for name in tokens[..equals].split(|&token| token == ",") {
        let [name] = name else { return };
        let length = if values.get(1) == Some(&"(") { CONVERSION_TOKENS } else { ELEMENT_TOKENS };
        let Some((value, after)) = values.split_at_checked(length) else { return };

        let is_longer_expression = matches!(after.first(), Some(&("." | "+" | "-" | "*" | "/")));
        if is_longer_expression {
            return;
        }
        variables.insert(*name, Term::parse(value, variables));

        let Some(next_values) = after.strip_prefix(&[","]) else { return };
        values = next_values;
    }
}

/// The operands of `==` and `~=` that can be the value of an owner.
fn compared_values(tokens: &[&str], variables: &Variables<'_>) -> Vec<Term> {
    let mut operands = Vec::new();

    for (index, &token) in tokens.iter().enumerate() {
        if !matches!(token, "==" | "~=") {
            continue;
        }

        // An operand is an element of `ARGV` or a single token, so both lengths are tried on each
        // side.
        let before = &tokens[..index];
        let after = &tokens[index + 1..];
        for length in [ELEMENT_TOKENS, 1] {
            operands.push(&before[before.len().saturating_sub(length)..]);
        }
        for length in [ELEMENT_TOKENS, 1] {
            operands.push(&after[..after.len().min(length)]);
        }
    }

    let terms = operands.into_iter().map(|operand| Term::parse(operand, variables));
    terms.filter(Term::may_be_owner).take(MAX_ARGUMENTS).collect()
}

/// The calls of Redis commands. `None` if they are too many, or if the source hides one.
fn calls(tokens: &[&str], variables: &Variables<'_>) -> Option<Vec<Call>> {
    let mut calls = Vec::new();

    for (index, &token) in tokens.iter().enumerate() {
        if !matches!(token, "call" | "pcall") {
            continue;
        }
        if calls.len() == MAX_CALLS {
            return None;
        }

        // Any other use, such as an alias, hides calls.
        let list = tokens[index + 1..].strip_prefix(&["("])?;
        let mut terms = arguments(list).into_iter().map(|argument| Term::parse(argument, variables));

        let Some(Term::Literal(name)) = terms.next() else { return None };
        calls.push(Call { name: name.to_ascii_uppercase(), arguments: terms.take(MAX_ARGUMENTS).collect() });
    }

    Some(calls)
}

/// Splits the tokens after an opening parenthesis at their commas, up to the closing one.
fn arguments<'a, 'b>(tokens: &'a [&'b str]) -> Vec<&'a [&'b str]> {
    let mut arguments = Vec::new();
    let mut depth = 0_usize;
    let mut start = 0;

    for (index, &token) in tokens.iter().enumerate() {
        match token {
            "," if depth == 0 => {
                arguments.push(&tokens[start..index]);
                start = index + 1;
            }
            ")" if depth == 0 => {
                arguments.push(&tokens[start..index]);
                break;
            }
            "(" | "{" => depth += 1,
            ")" | "}" => depth = depth.saturating_sub(1),
            _ => {}
        }
    }

    arguments
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn effect(source: &str) -> Option<(Effect, Option<String>, bool)> {
        let script = LuaScript::parse(source);
        let operations = script.operations(&["job"], &["me", "5"])?;
        let operation = operations.into_iter().find(|operation| operation.key == "job")?;

        Some((operation.effect, operation.value.map(str::to_owned), operation.checks_owner))
    }

    #[test]
    fn msetex_has_an_unknown_effect() {
        let script = LuaScript::parse("redis.call('msetex', 1, KEYS[1], ARGV[1], 'PX', 5)");
        assert_eq!(script.operations(&["job"], &["me"]), None);
    }

    #[test]
    fn usual_scripts_are_understood() {
        let ttl = Ttl::Nanos(5_000_000);
        let cases = [
            (
                "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end",
                Effect::Delete,
                Some("me"),
                true,
            ),
            (
                "if redis.call('get', KEYS[1]) then return redis.call('del', KEYS[1]) end",
                Effect::Delete,
                Some(UNKNOWN),
                true,
            ),
            (
                "-- redis.call('del', KEYS[1])\nreturn redis.call('pexpire', KEYS[1], ARGV[2])",
                Effect::Expire(ttl),
                None,
                false,
            ),
            (
                "local k, v = KEYS[1], ARGV[1] return redis.call(\"SET\", k, v, 'PX', tonumber(ARGV[2]))",
                Effect::Overwrite(ttl),
                Some("me"),
                false,
            ),
            (
                "for i, key in ipairs(KEYS) do if redis.call('exists', key) == 1 then return 0 end end
                 for i, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end \
                 return #KEYS",
                Effect::Create(ttl),
                Some("me"),
                false,
            ),
            (
                "if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[1]) == 1 then
                 redis.call('hincrby', KEYS[1], ARGV[1], 1); redis.call('pexpire', KEYS[1], ARGV[2]); \
                 return nil end",
                Effect::Create(ttl),
                Some("me"),
                true,
            ),
            ("redis.call('set', KEYS[1], ARGV[1], unpack(options))", Effect::Unknown, None, false),
        ];

        for (source, expected, value, checks_owner) in cases {
            assert_eq!(effect(source), Some((expected, value.map(str::to_owned), checks_owner)), "{source}");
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
        fn any_source_parses(
            source in r#"(local |redis\.call\(|KEYS\[|ARGV\[|--|[\[\]()'",=~ 01aä\n-]){0,40}"#
        ) {
            effect(&source);
        }
    }
}
