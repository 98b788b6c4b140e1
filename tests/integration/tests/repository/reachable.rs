//! Some command runs every test. The sources are read by line, in the layout that rustfmt gives
//! them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A file and a line number.
type Place = (PathBuf, usize);

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn marks_test(line: &str) -> bool {
    let attribute = line.trim().strip_prefix("#[").and_then(|rest| rest.split([']', '(']).next());
    attribute.is_some_and(|name| name == "test" || name.ends_with("::test"))
}

/// Whether the line is a `cfg` that may be false on Linux with all features. The compiler reports
/// unknown features.
fn may_exclude(line: &str) -> bool {
    let Some(condition) = line.strip_prefix("#[cfg(").or(line.strip_prefix("#![cfg(")) else { return false };
    let holds = |term: &str| {
        ["", "all", "any", "test", "unix", "linux_side", "target_os = \"linux\""].contains(&term)
            || term.starts_with("feature = ")
    };
    let mut terms = condition.split(['(', ')', ',', ']']).map(str::trim);
    if condition.starts_with("any(") && condition.matches('(').count() == 1 {
        return !terms.skip(1).any(|term| !term.is_empty() && holds(term));
    }
    !terms.all(holds)
}

/// Adds the tests that are compiled with `file`, whose modules are in `folder`.
fn add_compiled(file: &Path, folder: &Path, tests: &mut BTreeSet<Place>) {
    let (file, text) = (file.canonicalize().unwrap(), read(file));
    let mut lines = (1..).zip(text.lines());
    let mut attributes: Vec<(usize, String)> = Vec::new();
    while let Some((number, line)) = lines.next() {
        let item = line.trim();
        if item.starts_with("#[") || item.starts_with("#![") {
            let mut whole = item.to_owned();
            if let Some(end) = whole.find("] // ") {
                whole.truncate(end + 1);
            }
            while !whole.contains(']') {
                whole += lines.next().unwrap().1.trim();
            }
            if whole.starts_with("#!") && may_exclude(&whole) {
                return;
            }
            attributes.push((number, whole));
            continue;
        }
        if item.is_empty() || item.starts_with("//") {
            continue;
        }
        let attributes = std::mem::take(&mut attributes);
        if attributes.iter().any(|(_, text)| may_exclude(text)) {
            if item.ends_with('{') {
                let end = line.replace(item, "}");
                lines.find(|(_, line)| line.starts_with(&end));
            }
            continue;
        }
        let marks = attributes.iter().filter(|(_, text)| marks_test(text));
        tests.extend(marks.map(|(number, _)| (file.clone(), *number)));
        let words: Vec<_> = item.split(' ').skip_while(|word| word.starts_with("pub")).collect();
        let ["mod", name] = words[..] else { continue };
        let name = name.trim_end_matches(';');
        if let Some(path) = attributes.iter().find_map(|(_, text)| text.strip_prefix("#[path = \"")) {
            let module = file.with_file_name(path.trim_end_matches("\"]"));
            add_compiled(&module, module.parent().unwrap(), tests);
        } else {
            let modules = [format!("{name}.rs"), format!("{name}/mod.rs")].map(|path| folder.join(path));
            if let Some(module) = modules.iter().find(|module| module.exists()) {
                add_compiled(module, &folder.join(name), tests);
            }
        }
    }
}

fn sources(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return Vec::from_iter(path.extension().is_some_and(|end| end == "rs").then(|| path.to_owned()));
    }
    let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let is_foreign = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        name.starts_with('.') || name == "target" || path.is_symlink() || path.join("CACHEDIR.TAG").exists()
    };
    entries.filter(|path| !is_foreign(path)).flat_map(|path| sources(&path)).collect()
}

#[test]
fn some_command_runs_every_test() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(&root).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    let targets = packages.iter().flat_map(|package| package["targets"].as_array().unwrap());
    let mut compiled = BTreeSet::new();
    for target in targets.filter(|target| target["test"] == true) {
        let file = Path::new(target["src_path"].as_str().unwrap());
        add_compiled(file, file.parent().unwrap(), &mut compiled);
    }

    let commands =
        [".ci/run", ".ci/outside", ".github/workflows/ci.yml"].map(|file| read(&root.join(file))).concat();
    let (mut seen, mut never_run) = (0, Vec::new());
    for file in sources(&root) {
        let text = read(&file);
        for (number, _) in (1..).zip(text.lines()).filter(|(_, line)| marks_test(line)) {
            if compiled.contains(&(file.clone(), number)) {
                seen += 1;
                continue;
            }
            let name = text.lines().skip(number).find_map(|line| line.split_once("fn ")?.1.split('(').next());
            if !commands.split_whitespace().any(|word| Some(word) == name) {
                never_run.push(format!("{}:{number}", file.display()));
            }
        }
    }
    assert!(seen > 0 && seen == compiled.len(), "the search found {seen} of {} tests", compiled.len());
    assert!(
        never_run.is_empty(),
        "No command runs {never_run:#?}. Look for `test = false`, a missing `mod`, a false `cfg`, or a package outside \
         the workspace. Name a test that needs another build in .ci/run or in the workflow."
    );
}
