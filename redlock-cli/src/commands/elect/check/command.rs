//! Parses and validates the command line of a check.

use std::process::{Command, Stdio};

use crate::executable::require;

/// The shell that runs a check in text form.
const SHELL: &str = "/bin/sh";

/// The two forms of Docker's HEALTHCHECK.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CommandLine {
    /// A text for the shell.
    Shell(String),
    /// A program and its arguments, from a JSON array.
    Program(String, Vec<String>),
}

impl CommandLine {
    /// Text that is no JSON, such as `[ -e file ]`, is for the shell.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match serde_json::from_str::<Vec<String>>(text).as_deref() {
            Ok([program, arguments @ ..]) if !program.is_empty() => {
                Ok(Self::Program(program.clone(), arguments.into()))
            }
            Err(error) if starts_like_array(text) => {
                Err(format!(r#"expected a JSON array of strings, such as ["/app", "ping"]: {error}"#))
            }
            Err(_) if !text.trim().is_empty() => Ok(Self::Shell(text.to_owned())),
            _ => {
                Err("the check is empty; give a command, such as 'curl -fsS localhost:8080/health'"
                    .to_owned())
            }
        }
    }

    pub(super) fn words(&self) -> Vec<&str> {
        match self {
            Self::Shell(text) => vec![SHELL, "-c", text],
            Self::Program(program, arguments) => {
                [program].into_iter().chain(arguments).map(String::as_str).collect()
            }
        }
    }

    /// Explains why the check cannot start. It does not run the check.
    pub(super) fn validate(&self) -> Result<(), String> {
        const INSTALL: &str = "install it, or correct the check";

        match self {
            Self::Program(program, _) if program == "CMD" => {
                require(program, "remove this Compose keyword from the array")
            }
            Self::Program(program, _) if program == "CMD-SHELL" => {
                require(program, "pass only the command that follows this Compose keyword")
            }
            Self::Program(program, _) => require(program, INSTALL),
            Self::Shell(text) => {
                require(SHELL, r#"without a shell, give a JSON array such as '["/app", "ping"]'"#)?;

                match first_program(text) {
                    // A bare word may also be a keyword or a built-in command, which has no file.
                    Some(program) if program.contains('/') || !shell_knows(program) => {
                        require(program, INSTALL)
                    }
                    _ => Ok(()),
                }
            }
        }
    }
}

/// The first word of a shell command, if it is literal and the command has no fallback.
fn first_program(text: &str) -> Option<&str> {
    // This usual ending of a HEALTHCHECK is no fallback.
    let text = text.trim().trim_end_matches("|| exit 1");
    if text.contains("||") || text.contains([';', '\n']) {
        return None;
    }

    let word = text.split_whitespace().next()?;
    let is_literal = word.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    is_literal.then_some(word)
}

/// Whether the text was meant as a JSON array. The shell's `[` needs a space after it.
fn starts_like_array(text: &str) -> bool {
    let text = text.trim_start();
    text.starts_with("[\"") || text.starts_with("['")
}

/// Whether the word is a keyword, a built-in command or a program.
fn shell_knows(word: &str) -> bool {
    let mut shell = Command::new(SHELL);
    shell.args(["-c", r#"command -v -- "$0""#, word]).stdin(Stdio::null());
    shell.output().ok().is_none_or(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_json_array_runs_without_a_shell() {
        assert_eq!(CommandLine::parse(r#"["/app", "a b"]"#).unwrap().words(), ["/app", "a b"]);
        assert_eq!(CommandLine::parse("[ -e file ]").unwrap().words(), ["/bin/sh", "-c", "[ -e file ]"]);
        for wrong in ["", " ", "[]", r#"[""]"#, r#"["/app", 80]"#, "['/app']"] {
            assert!(CommandLine::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn shell_syntax_is_accepted() {
        for text in ["cd / && ./x", "exit 0", "A=1 x", "$X", "! x", "no-such || true", "if x; then y; fi"] {
            assert_eq!(CommandLine::parse(text).unwrap().validate(), Ok(()), "{text}");
        }
    }
}
