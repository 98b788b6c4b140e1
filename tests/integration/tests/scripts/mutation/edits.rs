//! The small changes that a maintainer could make to one line of Lua by mistake.

use std::ops::Range;

/// Bytes of a line, and the text that replaces them.
pub(super) type Edit = (Range<usize>, String);

/// Tokens that lie outside of any expression beside them.
const DELIMITERS: [&str; 10] = ["if", "elseif", "then", "else", "end", "while", "do", "return", "=", ","];

pub(super) fn of(code: &str) -> Vec<Edit> {
    let mut line = Tokens { code, spans: tokenize(code), edits: Vec::new() };
    for at in 0..line.spans.len() {
        line.edit_token(at);
    }

    if line.is_plain_statement() {
        line.replace(0..line.spans.len(), "");
    }
    line.edits
}

struct Tokens<'a> {
    code: &'a str,
    spans: Vec<Range<usize>>,
    edits: Vec<Edit>,
}

impl<'a> Tokens<'a> {
    fn edit_token(&mut self, at: usize) {
        for other in alternatives(self.text(at..at + 1)) {
            self.replace(at..at + 1, other);
        }

        match self.text(at..at + 1) {
            "if" | "elseif" => {
                let condition = at + 1..self.end_of_operand(at, &[]);
                self.replace(condition.clone(), "true");
                self.replace(condition, "false");
            }
            "and" => self.drop_each_operand(at, &["and", "or"]),
            "or" => self.drop_each_operand(at, &["or"]),
            "math.min" | "math.max" => {
                let comma = self.end_of_operand(at + 1, &[]);
                self.drop_each_argument(comma);
            }
            "'NX'" | "'GET'" | "'KEEPTTL'" if self.text(at - 1..at) == "," => {
                self.replace(at - 1..at + 1, "")
            }
            "1" if ["+", "-"].contains(&self.text(at - 1..at)) => self.replace(at - 1..at + 1, ""),
            _ => {}
        }
    }

    /// Removes the operand on either side. `stops` are the operators that bind no tighter than this
    /// one.
    fn drop_each_operand(&mut self, operator: usize, stops: &[&str]) {
        // Within a chain, the previous operator has already removed the left operand.
        let start = self.start_of_operand(operator, stops);
        if self.text(start - 1..start) != self.text(operator..operator + 1) {
            self.replace(start..operator + 1, "");
        }

        self.replace(operator..self.end_of_operand(operator, stops), "");
    }

    fn drop_each_argument(&mut self, mut comma: usize) {
        while self.text(comma..comma + 1) == "," {
            self.drop_each_operand(comma, &[]);
            comma = self.end_of_operand(comma, &[]);
        }
    }

    fn start_of_operand(&self, operator: usize, stops: &[&str]) -> usize {
        self.find_boundary((0..operator).rev(), -1, stops).map_or(0, |at| at + 1)
    }

    fn end_of_operand(&self, operator: usize, stops: &[&str]) -> usize {
        self.find_boundary(operator + 1..self.spans.len(), 1, stops).unwrap_or(self.spans.len())
    }

    /// The first token on the way that is no part of the operand. `direction` is 1 or -1.
    fn find_boundary(
        &self,
        way: impl Iterator<Item = usize>,
        direction: i32,
        stops: &[&str],
    ) -> Option<usize> {
        let mut depth = 0;
        for at in way {
            let token = self.text(at..at + 1);
            match token {
                "(" | "{" | "[" => depth += direction,
                ")" | "}" | "]" => depth -= direction,
                _ => {}
            }

            let is_stop = DELIMITERS.contains(&token) || stops.contains(&token);
            if depth < 0 || (depth == 0 && is_stop) {
                return Some(at);
            }
        }
        None
    }

    /// Whether the line is a call or an assignment.
    fn is_plain_statement(&self) -> bool {
        let first = self.text(0..1);
        !DELIMITERS.contains(&first) && !["local", "for"].contains(&first)
    }

    fn replace(&mut self, tokens: Range<usize>, text: &str) {
        self.edits.push((self.bytes(tokens), text.to_owned()));
    }

    fn text(&self, tokens: Range<usize>) -> &'a str {
        &self.code[self.bytes(tokens)]
    }

    fn bytes(&self, tokens: Range<usize>) -> Range<usize> {
        self.spans[tokens.start].start..self.spans[tokens.end - 1].end
    }
}

fn alternatives(token: &str) -> &'static [&'static str] {
    match token {
        "<" => &["<=", ">"],
        "<=" => &["<", ">="],
        ">" => &[">=", "<"],
        ">=" => &[">", "<="],
        "==" => &["~="],
        "~=" => &["=="],
        "and" => &["or"],
        "or" => &["and"],
        "not" => &[""],
        "+" => &["-"],
        "-" => &["+"],
        "math.min" => &["math.max"],
        "math.max" => &["math.min"],
        "math.floor" => &["math.ceil"],
        "math.ceil" => &["math.floor"],
        _ => &[],
    }
}

fn tokenize(code: &str) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    let mut rest = code;
    while !rest.is_empty() {
        let start = code.len() - rest.len();
        let length = token_length(rest);
        spans.push(start..start + length);
        rest = rest[length..].trim_start();
    }
    spans
}

fn token_length(code: &str) -> usize {
    match code.as_bytes() {
        [b'\'', rest @ ..] => rest.iter().position(|&byte| byte == b'\'').unwrap() + 2,
        [b'<' | b'>' | b'=' | b'~', b'=', ..] => 2,
        // `+ 0` converts a string, and has no direction.
        [b'+', b' ', b'0', ..] => 3,
        // A sign belongs to the word behind it.
        [b'-', rest @ ..] => 1 + word_length(rest),
        bytes => word_length(bytes).max(1),
    }
}

fn word_length(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(byte)).count()
}

#[test]
fn each_operand_and_argument_is_dropped_once() {
    let code = "return f(a, 'or') and b and c or math.max(d, g(e, h), -i)";

    let removals = of(code).into_iter().filter(|(_, text)| text.is_empty());
    let removed: Vec<_> = removals.map(|(bytes, _)| &code[bytes]).collect();

    let expected = [
        "f(a, 'or') and",
        "and b",
        "and c",
        "f(a, 'or') and b and c or",
        "or math.max(d, g(e, h), -i)",
        "d,",
        ", g(e, h)",
        ", -i",
    ];
    assert_eq!(removed, expected);
}
