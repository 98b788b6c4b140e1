//! Parses and validates the command line of a check.

use std::env;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::fs::{Access, access};

const SHELL: &str = "/bin/sh";

/// The two forms of Docker's HEALTHCHECK.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CommandLine {
    Shell(String),
    Program(String, Vec<String>),
}

impl CommandLine {
    /// Text that is no JSON, such as `[ -e file ]`, is for the shell.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match serde_json::from_str::<Vec<String>>(text).as_deref() {
            Ok([program, arguments @ ..]) if !program.is_empty() => {
                Ok(Self::Program(program.clone(), arguments.into()))
            }
            Err(error) if ["[\"", "['"].iter().any(|start| text.trim_start().starts_with(start)) => {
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

    /// Says why the check cannot start. It does not run the check.
    pub(super) fn validate(&self) -> Result<(), String> {
        const INSTALL: &str = "install it, or correct the check";
        match self {
            Self::Program(program, _) if program == "CMD" => {
                require(program, "remove this word of Compose from the array")
            }
            Self::Program(program, _) if program == "CMD-SHELL" => {
                require(program, "give only the text after this word of Compose")
            }
            Self::Program(program, _) => require(program, INSTALL),
            Self::Shell(text) => {
                require(SHELL, r#"without a shell, give a JSON array such as '["/app", "ping"]'"#)?;
                match first_program(text) {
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
    let text = text.trim().trim_end_matches("|| exit 1");
    let is_literal = |word: &&str| word.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    text.split_whitespace()
        .next()
        .filter(is_literal)
        .filter(|_| !text.contains("||") && !text.contains([';', '\n']))
}

/// Whether the word is a keyword, a built-in command or a program.
fn shell_knows(word: &str) -> bool {
    let mut shell = Command::new(SHELL);
    shell.args(["-c", r#"command -v -- "$0""#, word]).stdin(Stdio::null());
    shell.output().ok().is_none_or(|output| output.status.success())
}

fn require(program: &str, advice: &str) -> Result<(), String> {
    let search_path = env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/bin:/usr/bin".into());
    let (files, place) = match program.contains('/') {
        true => (vec![program.into()], ""),
        false => (env::split_paths(&search_path).map(|folder| folder.join(program)).collect(), " on PATH"),
    };
    let file = files.into_iter().find(|file: &std::path::PathBuf| is_executable(file));
    match interpreter(&file.ok_or_else(|| format!("{program} is not an executable file{place}; {advice}"))?) {
        Some(missing) if !is_executable(missing.as_ref()) => {
            Err(format!("{program} needs the interpreter {missing:?}; {advice}"))
        }
        _ => Ok(()),
    }
}

fn is_executable(file: &Path) -> bool {
    file.is_file() && access(file, Access::EXEC_OK).is_ok()
}

/// The program in the first line of a script.
fn interpreter(file: &Path) -> Option<String> {
    let mut line = String::new();
    BufReader::new(File::open(file).ok()?.take(256)).read_line(&mut line).ok()?;
    line.strip_prefix("#!")?.split([' ', '\t', '\n']).find(|word| !word.is_empty()).map(str::to_owned)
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
