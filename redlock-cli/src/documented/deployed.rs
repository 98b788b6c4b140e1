//! Finds uses of the command in examples/deploy: in the systemd unit, in the manifests and in the
//! Dockerfile.

use std::fs;
use std::path::{Path, PathBuf};

use saphyr::{LoadableYamlNode as _, Yaml};

use super::{Usage, pages, shell};

fn deploy() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/deploy")
}

pub(super) fn usages() -> Vec<Usage> {
    let mut usages = Vec::new();
    for path in files(&deploy()) {
        let text = fs::read_to_string(&path).unwrap();
        let at = path.file_name().unwrap().to_string_lossy().into_owned();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("yaml") => {
                for document in Yaml::load_from_str(&text).unwrap_or_else(|error| panic!("{at}: {error}")) {
                    in_yaml(&at, &document, &mut usages);
                }
            }
            Some("service") => usages.extend(in_unit(&at, &text)),
            None if at.starts_with("Dockerfile") => usages.extend(in_dockerfile(&at, &text)),
            _ => {}
        }
        // Comments show indented commands.
        let comments = text.lines().filter_map(|line| line.trim_start().strip_prefix("#   "));
        usages.extend(pages::in_block(&at, &comments.collect::<Vec<_>>().join("\n")));
    }
    usages
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// A container's command line is the list `command` followed by the list `args`.
fn in_yaml(at: &str, node: &Yaml<'_>, usages: &mut Vec<Usage>) {
    if let Some(list) = node.as_sequence() {
        list.iter().for_each(|node| in_yaml(at, node, usages));
    }
    let Some(map) = node.as_mapping() else { return };
    let list = |key: &str| -> Vec<String> {
        let list = node.as_mapping_get(key).and_then(Yaml::as_sequence);
        list.into_iter().flatten().filter_map(|word| word.as_str().map(str::to_owned)).collect()
    };
    let line = [list("command"), list("args")].concat();
    if let Some(words) = shell::after_redlock(&line) {
        usages.push(Usage { at: format!("{at}: {}", line.join(" ")), words: words.to_vec(), is_whole: true });
    }
    map.iter().for_each(|(_, node)| in_yaml(at, node, usages));
}

fn in_unit(at: &str, text: &str) -> Vec<Usage> {
    let text = text.replace("\\\n", " ");
    let lines = text.lines().filter_map(|line| line.strip_prefix("Exec")?.split_once('='));
    let usages = lines.filter_map(|(_, line)| {
        let words = shell::split(line.trim_start_matches(['-', '+', '!', ':', '@']));
        let words = shell::after_redlock(&words)?.to_vec();
        Some(Usage { at: format!("{at}: {line}"), words, is_whole: true })
    });
    usages.collect()
}

/// The image's entry point is `redlock`, so `CMD` has only the words after it. One `CMD` is in a
/// comment.
fn in_dockerfile(at: &str, text: &str) -> Vec<Usage> {
    let lines = text.lines().filter_map(|line| line.trim_start_matches(['#', ' ']).strip_prefix("CMD "));
    let usages = lines.map(|line| {
        let words: Vec<String> = serde_json::from_str::<serde_json::Value>(line)
            .unwrap_or_else(|error| panic!("{at}: {line}: {error}"))
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|word| word.as_str().map(str::to_owned))
            .collect();
        Usage { at: format!("{at}: {line}"), words, is_whole: true }
    });
    usages.collect()
}
