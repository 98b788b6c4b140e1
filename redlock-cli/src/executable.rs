//! Checks that a program can be started, without starting it.

use std::env;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

/// Explains why the program cannot start, followed by the advice.
pub(crate) fn require(program: &str, advice: &str) -> Result<(), String> {
    let Some(file) = find_executable(program) else {
        let place = if program.contains('/') { "" } else { " on PATH" };
        return Err(format!("{program} is not an executable file{place}; {advice}"));
    };

    if let Some(interpreter) = missing_interpreter(&file) {
        return Err(format!("{program} needs the interpreter {interpreter:?}; {advice}"));
    }
    Ok(())
}

/// Finds a program as a shell does: a name with a slash is a path, and any other is searched on
/// `PATH`.
fn find_executable(program: &str) -> Option<PathBuf> {
    if program.contains('/') {
        let file = PathBuf::from(program);
        return is_executable(&file).then_some(file);
    }

    let search_path = env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/bin:/usr/bin".into());
    env::split_paths(&search_path).map(|folder| folder.join(program)).find(|file| is_executable(file))
}

pub(crate) fn is_executable(file: &Path) -> bool {
    file.is_file() && access(file, Access::EXEC_OK).is_ok()
}

/// Whether a file is a script, which `sh FILE` can run without the permission to execute it.
pub(crate) fn is_script(file: &Path) -> bool {
    // Opening a named pipe would block.
    if !file.is_file() {
        return false;
    }
    if file.extension().is_some_and(|extension| extension == "sh" || extension == "bash") {
        return true;
    }

    let mut start = [0; 2];
    let is_read = File::open(file).and_then(|mut file| file.read_exact(&mut start)).is_ok();
    is_read && start == *b"#!"
}

/// The program in the first line of a script, if it cannot be started. Behind `env`, that is the
/// next word.
fn missing_interpreter(file: &Path) -> Option<String> {
    // Linux reads no more of that line.
    let head = File::open(file).ok()?.take(256);
    let mut line = String::new();
    BufReader::new(head).read_line(&mut line).ok()?;

    let mut words = line.strip_prefix("#!")?.split([' ', '\t', '\n']).filter(|word| !word.is_empty());
    let first = words.next()?;
    if !is_executable(first.as_ref()) {
        return Some(first.to_owned());
    }

    // An option or a variable can change what `env` looks for.
    let second = words.next().filter(|word| !word.starts_with('-') && !word.contains('='))?;
    (first.ends_with("/env") && find_executable(second).is_none()).then(|| second.to_owned())
}
