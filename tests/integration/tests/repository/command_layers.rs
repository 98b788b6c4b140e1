//! The allowed imports in the command: subcommands use helpers, and helpers form no circle.

use std::collections::{BTreeMap, BTreeSet};

use redlock_testkit::repository::{names_in, read};

/// For each top-level module, the other top-level modules that it uses.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn helpers_use_no_subcommand() {
    for (module, used) in imports() {
        // `documented` is a test of the whole command line.
        let is_helper = module != "main" && module != "documented";
        assert!(!is_helper || !used.contains("commands"), "{module} must not use a subcommand");
    }
}

#[test]
fn helpers_form_no_circle() {
    let imports = imports();
    for module in imports.keys() {
        assert_no_circle(&imports, &[], module);
    }
}

/// Follows all imports of `module`, which was reached through the modules in `path`.
fn assert_no_circle(imports: &Imports, path: &[&str], module: &str) {
    assert!(!path.contains(&module), "a circle of imports: {} -> {module}", path.join(" -> "));

    let used = imports.get(module).unwrap_or_else(|| panic!("{path:?}: crate::{module} is no module"));
    let path = [path, &[module]].concat();
    for next in used {
        assert_no_circle(imports, &path, next);
    }
}

fn imports() -> Imports {
    let mut imports = Imports::new();
    for file in names_in("redlock-cli/src") {
        let module = file.split(['/', '.']).next().unwrap();

        let mut used = used_in(&file);
        used.remove(module);
        imports.entry(module.to_owned()).or_default().extend(used);
    }

    assert!(imports["commands"].contains("supervise"), "the imports of the command were not found");
    imports
}

/// The top-level modules that a file uses outside of its tests.
fn used_in(file: &str) -> BTreeSet<String> {
    let text = read(format!("redlock-cli/src/{file}"));
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code = code.replace(&"super::".repeat(file.split('/').count()), "crate::");
    code.split("crate::").skip(1).flat_map(first_segments).collect()
}

/// The first segment of a path, or of each path in a group such as `{exit, log::warn};`.
fn first_segments(text: &str) -> Vec<String> {
    let Some(group) = text.strip_prefix('{') else { return vec![first_word(text)] };

    let (group, _) = group.split_once("};").unwrap();
    assert!(!group.contains('{'), "split this nested import: {group}");
    group.trim().split_terminator(',').map(first_word).collect()
}

fn first_word(text: &str) -> String {
    text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
}
