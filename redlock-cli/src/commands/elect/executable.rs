//! Checks that a program can be started, without starting it.

use std::env;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use rustix::fs::{Access, access};

/// Explains why the program cannot start, followed by the advice.
pub(super) fn require(program: &str, advice: &str) -> Result<(), String> {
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
