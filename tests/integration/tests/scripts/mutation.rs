//! Changes one place of one Lua file at a time, and requires that a rule breaks. `.ci/mutation/lua`
//! runs this.
//!
//! A mutant edits the text that the library has sent to the server, so it needs no build and no
//! hook in the library.

mod edits;

use std::cell::Cell;
use std::{env, fmt, fs, panic};

use redlock_testkit::redis_kind::RedisKind;

use crate::fixture::Redis;
use crate::rules::{self, Rule};
use crate::source::{FILES, File, Line};

const SURVIVORS: &str = ".ci/mutation/lua-survivors.toml";

const UNMUTATED_FILES: [&str; 3] = [
    // Reports permissions to the preflight checks, and changes nothing.
    "check.lua",
    // Tells a waiter whom to watch. No script grants or refuses because of its list.
    "overflow.lua",
    // Has no condition.
    "lib/constants.lua",
];

thread_local! {
    /// Whether a panic is the expected failure of a rule, which is not printed.
    static EXPECTS_PANIC: Cell<bool> = const { Cell::new(false) };
}

#[derive(Clone)]
pub(crate) struct Mutant {
    line: &'static Line,
    edit: edits::Edit,
}

impl Mutant {
    pub(crate) fn changes(&self, script: &[String]) -> bool {
        !self.line.positions_in(script).is_empty()
    }

    pub(crate) fn apply(&self, script: &mut [String]) {
        let (bytes, text) = &self.edit;
        let mut code = self.line.code.clone();
        code.replace_range(bytes.clone(), text);

        for at in self.line.positions_in(script) {
            script[at] = self.line.assemble_like(&script[at], &code);
        }

        for line in script.iter_mut().filter(|line| line.starts_with("while ")) {
            *line = line.replacen(" do", " do count_round()", 1);
        }
    }
}

/// The form in the list of survivors. It has no line number, so it outlasts changes of other lines.
impl fmt::Display for Mutant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Line { file, code, number } = self.line;
        let copies =
            File::named(file).own_lines().filter(|line| line.code == *code && line.number <= *number);
        match copies.count() {
            1 => write!(formatter, "{file}: ")?,
            copy => write!(formatter, "{file}, copy {copy}: ")?,
        }

        let (bytes, text) = &self.edit;
        write!(formatter, "{}[-{}-]", &code[..bytes.start], &code[bytes.clone()])?;
        if !text.is_empty() {
            write!(formatter, "{{+{text}+}}")?;
        }
        formatter.write_str(&code[bytes.end..])
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn every_mutant_is_caught_or_explained() {
    let mutants = selected_mutants();
    let explained = explained_survivors();
    let mut rules = rules::all();
    let mut redis = Redis::start(RedisKind::Installed);
    rules::assert_all_hold(&mut redis);
    hide_expected_panics();

    let mut caught = 0;
    let mut problems = Vec::new();
    for mutant in &mutants {
        redis.mutate(Some(mutant));
        let is_caught = breaks_a_rule(&mut redis, &mut rules);
        caught += usize::from(is_caught);

        match (is_caught, explained.contains(&mutant.to_string())) {
            (false, false) => problems.push(format!("survived in line {} of {mutant}", mutant.line.number)),
            (true, true) => problems.push(format!("caught, but listed: {mutant}")),
            _ => {}
        }
    }

    // A server that has broken meanwhile would have caught every mutant.
    redis.mutate(None);
    rules::assert_all_hold(&mut redis);

    println!("Lua: {} rules caught {caught} of {} mutants", rules.len(), mutants.len());
    assert!(
        problems.is_empty(),
        "add a rule, remove dead code, or update {SURVIVORS}:\n{}",
        problems.join("\n")
    );
}

#[test]
fn every_explained_survivor_exists() {
    let mutants: Vec<_> = all_mutants().iter().map(Mutant::to_string).collect();

    for survivor in explained_survivors() {
        assert!(mutants.contains(&survivor), "{SURVIVORS} lists a line that has changed: {survivor}");
    }
}

/// Stops at the first broken rule. That rule moves to the front, because it is likely to catch the
/// next mutant.
fn breaks_a_rule(redis: &mut Redis, rules: &mut [Rule]) -> bool {
    EXPECTS_PANIC.set(true);
    let broken = rules.iter().position(|rule| !rule.holds(redis));
    EXPECTS_PANIC.set(false);

    let Some(broken) = broken else { return false };
    rules[..=broken].rotate_right(1);
    true
}

fn hide_expected_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if !EXPECTS_PANIC.get() {
            print(panic);
        }
    }));
}

fn all_mutants() -> Vec<Mutant> {
    let files = FILES.iter().filter(|file| !UNMUTATED_FILES.contains(&file.name.as_str()));

    let mut mutants = Vec::new();
    for line in files.flat_map(File::own_lines) {
        mutants.extend(edits::of(&line.code).into_iter().map(|edit| Mutant { line, edit }));
    }
    mutants
}

/// `REDLOCK_LUA_LINES` has words such as `lib/holder.lua:14`, and `REDLOCK_LUA_SHARD` is `K/N`. The
/// default is all.
fn selected_mutants() -> Vec<Mutant> {
    let mut mutants = all_mutants();
    if let Ok(lines) = env::var("REDLOCK_LUA_LINES") {
        let lines: Vec<_> = lines.split_whitespace().collect();
        mutants
            .retain(|Mutant { line, .. }| lines.contains(&format!("{}:{}", line.file, line.number).as_str()));
    }

    let Ok(shard) = env::var("REDLOCK_LUA_SHARD") else { return mutants };
    let (index, count) = shard.split_once('/').expect("a shard is K/N");
    mutants.into_iter().skip(index.parse().unwrap()).step_by(count.parse().unwrap()).collect()
}

fn explained_survivors() -> Vec<String> {
    let text = fs::read_to_string(format!("{}/../../{SURVIVORS}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let list: toml::Table = text.parse().unwrap();

    let mut survivors = Vec::new();
    for group in list["survivors"].as_array().unwrap() {
        assert!(group.get("reason").is_some(), "{group:?} has no reason");
        let mutants = group["mutants"].as_array().unwrap();
        survivors.extend(mutants.iter().map(|mutant| mutant.as_str().unwrap().to_owned()));
    }
    survivors
}
