//! Reads the Lua files, and finds their lines in the scripts that the library has assembled from
//! them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// All files, sorted by name.
pub(crate) static FILES: LazyLock<Vec<File>> = LazyLock::new(read_files);

pub(crate) struct File {
    /// The path below the folder of the scripts, such as `lib/holder.lua`.
    pub(crate) name: String,
    /// Runs of lines that stay together in a script, with those of included files.
    sections: Vec<Vec<Line>>,
}

/// A line that the library sends to the server.
#[derive(PartialEq)]
pub(crate) struct Line {
    pub(crate) file: String,
    pub(crate) number: usize,
    pub(crate) code: String,
}

impl File {
    pub(crate) fn named(name: &str) -> &'static Self {
        FILES.iter().find(|file| file.name == name).unwrap_or_else(|| panic!("{name} is no Lua script"))
    }

    pub(crate) fn own_lines(&self) -> impl Iterator<Item = &Line> {
        self.sections.iter().flatten().filter(|line| line.file == self.name)
    }

    pub(crate) fn is_part_of(&self, script: &[String]) -> bool {
        self.own_lines().next().is_some_and(|line| !line.positions_in(script).is_empty())
    }
}

impl Line {
    /// The indices of this line's copies. An equal line of another file is none, because its
    /// neighbours differ.
    pub(crate) fn positions_in(&self, script: &[String]) -> Vec<usize> {
        let sections = &File::named(&self.file).sections;
        let section = sections.iter().find(|section| section.contains(self)).unwrap();
        let offset = section.iter().position(|line| line == self).unwrap();

        let mut positions = Vec::new();
        for (start, window) in script.windows(section.len()).enumerate() {
            if section.iter().zip(window).all(|(line, assembled)| line.constants_in(assembled).is_some()) {
                positions.push(start + offset);
            }
        }
        positions
    }

    /// Gives the constants in `code` the values that they have in `assembled`, which is a copy of
    /// this line.
    pub(crate) fn assemble_like(&self, assembled: &str, mut code: &str) -> String {
        let constants = self.constants_in(assembled).unwrap();

        let mut text = String::new();
        while let Some((before, name, after)) = split_at_constant(code) {
            let (_, value) = constants.iter().find(|(known, _)| *known == name).unwrap();
            text.extend([before, value]);
            code = after;
        }
        text + code
    }

    /// The name and value of each constant, or `None` if `assembled` is another line.
    fn constants_in<'a>(&self, mut assembled: &'a str) -> Option<Vec<(&str, &'a str)>> {
        let mut code = self.code.as_str();
        // No statement begins with a constant, so this rejects most lines cheaply.
        if code.get(..3) != assembled.get(..3) {
            return None;
        }

        let mut constants = Vec::new();
        while let Some((before, name, after)) = split_at_constant(code) {
            assembled = assembled.strip_prefix(before)?;
            let length = match split_at_constant(after) {
                Some((separator, ..)) => assembled.find(separator)?,
                None => assembled.strip_suffix(after)?.len(),
            };

            constants.push((name, &assembled[..length]));
            assembled = &assembled[length..];
            code = after;
        }
        (code == assembled).then_some(constants)
    }
}

/// Splits at the first word in capitals. One that is no constant, such as `GET`, has itself as its
/// value.
fn split_at_constant(code: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = code.split_at(code.bytes().position(|byte| byte.is_ascii_uppercase())?);
    let length = rest.bytes().take_while(|&byte| byte.is_ascii_uppercase() || byte == b'_').count();
    Some((before, &rest[..length], &rest[length..]))
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../redlock/src/backend/redis/codec/scripts")
}

fn read_files() -> Vec<File> {
    let mut names = Vec::new();
    for prefix in ["", "lib/"] {
        for entry in fs::read_dir(folder().join(prefix)).unwrap() {
            names.push(format!("{prefix}{}", entry.unwrap().file_name().display()));
        }
    }

    names.retain(|name| name.ends_with(".lua"));
    names.sort();
    names.into_iter().map(|name| File { sections: read_sections(&name), name }).collect()
}

fn read_sections(name: &str) -> Vec<Vec<Line>> {
    let text = fs::read_to_string(folder().join(name)).unwrap();

    let mut sections = vec![Vec::new()];
    for (number, line) in (1..).zip(text.lines()) {
        let section = sections.last_mut().unwrap();
        let code = line.split("--").next().unwrap().trim();
        let declares_parameters = line.starts_with("local ") && line.ends_with(" = ...");

        match line.trim().strip_prefix("-- include: ") {
            Some("operations") => sections.push(Vec::new()),
            Some(included) => section.extend(read_sections(included).into_iter().flatten()),
            None if code.is_empty() || declares_parameters => {}
            None => section.push(Line { file: name.to_owned(), number, code: code.to_owned() }),
        }
    }
    sections
}
