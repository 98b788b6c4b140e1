//! Builds the text that is sent to a server from a Lua file and `prelude.lua`.
//!
//! * A definition of the prelude is inserted before the first top-level statement that uses it. Lua creates
//!   local functions again on every call, so a script that returns early does not pay for later ones.
//! * Names in capitals are constants, and are replaced by their values.
//! * `local a, b = ...` names the parameters of a file.
//! * A line that ends with `-- safeguard: name` is left out if that switch of [`Protections`] is off.
//! * Comments and indentation are not sent. Strings have single quotes.

use std::sync::LazyLock;

use crate::protections::Protections;

pub(super) const PRELUDE: &str = include_str!("prelude.lua");
pub(super) const SAFEGUARD: &str = " -- safeguard: ";

/// The lines of one top-level statement.
type Statement = Vec<&'static str>;

/// The statements of the prelude, each with the name that it defines.
static DEFINITIONS: LazyLock<Vec<(&str, Statement)>> = LazyLock::new(|| {
    let name = |line: &'static str| line.split([' ', '(']).find(|word| !["local", "function"].contains(word));
    statements(PRELUDE).into_iter().filter_map(|lines| Some((name(lines.first()?)?, lines))).collect()
});

pub(super) struct Assembler<'a> {
    text: String,
    constants: &'a [(&'static str, String)],
    protections: &'a Protections,
    /// The definitions of the prelude that are in scope.
    defined: Vec<&'static str>,
}

impl<'a> Assembler<'a> {
    /// `constants` add to the definitions of the prelude, or replace them.
    pub(super) fn new(constants: &'a [(&'static str, String)], protections: &'a Protections) -> Self {
        Self { text: String::new(), constants, protections, defined: Vec::new() }
    }

    /// Adds a definition of the prelude, unless it is in scope. Ignores other names.
    pub(super) fn define(&mut self, name: &str) {
        if let Some((name, lines)) = definition(name)
            && !self.defined.contains(name)
            && self.constant(name).is_none()
        {
            self.defined.push(name);
            self.add_statement(lines);
        }
    }

    /// Adds a file as a local function.
    pub(super) fn add_function(&mut self, name: &str, file: &'static str) {
        let outer_scope = self.defined.len();
        self.add_file(file, |parameters| format!("local function {name}({parameters})\n"));
        self.text.push_str("end\n");
        self.defined.truncate(outer_scope);
    }

    /// Adds the main file. `arguments` is the Lua expression that gives its parameters.
    pub(super) fn finish(mut self, file: &'static str, arguments: &str) -> String {
        self.add_file(file, |parameters| format!("local {parameters} = {arguments}\n"));
        self.text
    }

    fn add_file(&mut self, file: &'static str, header: impl Fn(&str) -> String) {
        for lines in statements(file) {
            match lines.first().and_then(|line| line.strip_prefix("local ")?.strip_suffix(" = ...")) {
                Some(parameters) => self.text.push_str(&header(parameters)),
                None => self.add_statement(&lines),
            }
        }
    }

    fn add_statement(&mut self, lines: &[&'static str]) {
        let mut statement = String::new();
        for &line in lines {
            let code = match line.split_once(SAFEGUARD) {
                Some((code, safeguard)) if is_on(self.protections, safeguard) => code,
                Some(_) => continue,
                None => line,
            };
            for token in tokens(code) {
                if token.starts_with(is_in_name) {
                    self.define(token);
                    statement.push_str(self.constant(token).unwrap_or(token));
                } else {
                    statement.push_str(token);
                }
            }
            statement.push('\n');
        }
        self.text.push_str(&statement);
    }

    fn constant(&self, name: &str) -> Option<&str> {
        match self.constants.iter().find(|(constant, _)| *constant == name) {
            Some((_, value)) => Some(value),
            None if is_constant(name) => Some(definition(name)?.1.first()?.split_once(" = ")?.1),
            None => None,
        }
    }
}

fn definition(name: &str) -> Option<&'static (&'static str, Statement)> {
    DEFINITIONS.iter().find(|(defined, _)| *defined == name)
}

/// Splits a file into top-level statements, by its indentation.
fn statements(file: &'static str) -> Vec<Statement> {
    let mut statements: Vec<Statement> = Vec::new();
    for line in file.lines() {
        let code = line.trim();
        if code.is_empty() || code.starts_with("--") {
            continue;
        }
        let continues = matches!(line.split(' ').next(), Some("" | "else" | "elseif" | "end" | "until"));
        match statements.last_mut() {
            Some(statement) if continues => statement.push(code),
            _ => statements.push(vec![code]),
        }
    }
    statements
}

/// Splits code into names, strings, and the text between them.
pub(super) fn tokens(mut code: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let length = match code.chars().next()? {
            '\'' => code.match_indices('\'').nth(1).map(|(close, _)| close + 1),
            first => code.find(|next| next == '\'' || is_in_name(next) != is_in_name(first)),
        };
        let (token, rest) = code.split_at(length.unwrap_or(code.len()));
        code = rest;
        Some(token)
    })
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

pub(super) fn is_constant(token: &str) -> bool {
    token.starts_with(|first: char| first.is_ascii_uppercase())
}

fn is_on(protections: &Protections, safeguard: &str) -> bool {
    match safeguard {
        "stale_deadline" => protections.stale_deadline(),
        "marker_check" => protections.marker_check(),
        "release_owner_check" => protections.release_owner_check(),
        "extend_owner_check" => protections.extend_owner_check(),
        "never_shorten" => protections.never_shorten(),
        "fence_clamp" => protections.fence_clamp(),
        "fence_once" => protections.fence_once(),
        "revoke_seen" => protections.revoke_seen(),
        "reader_exclusion" => protections.reader_exclusion(),
        "reader_expiry" => protections.reader_expiry(),
        "reader_release" => protections.reader_release(),
        "reader_clock_shift" => protections.reader_clock_shift(),
        _ => true,
    }
}
