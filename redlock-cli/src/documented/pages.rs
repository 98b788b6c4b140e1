//! Finds uses of the command in README.md and docs/*.md: lines of code blocks, and mentions such as
//! `redlock init`.

use std::fs;
use std::path::Path;

use pulldown_cmark::{Event, Parser, Tag};

use super::{Usage, shell};

pub(super) fn usages() -> Vec<Usage> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let docs = fs::read_dir(root.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let pages = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    pages.chain([root.join("README.md")]).flat_map(|path| in_page(&path)).collect()
}

fn in_page(path: &Path) -> Vec<Usage> {
    let text = fs::read_to_string(path).unwrap();
    let page = path.file_name().unwrap().to_string_lossy();
    let mut usages = Vec::new();
    for (event, range) in Parser::new(&text).into_offset_iter() {
        match event {
            Event::Start(Tag::CodeBlock(_)) => usages.extend(in_block(&page, &text[range])),
            Event::Code(code) => usages.extend(mention(&page, &code)),
            _ => {}
        }
    }
    usages
}

/// The lines of a code block that run the command.
pub(super) fn in_block(at: &str, block: &str) -> Vec<Usage> {
    let lines = block.replace("\\\n", " ");
    let commands = lines.lines().flat_map(|line| line.split("&&"));
    let usages = commands.filter_map(|line| {
        // An explanation may follow after a wide gap.
        let line = line.trim().split("   ").next().unwrap_or_default();
        let words = shell::split(line);
        let words = shell::after_redlock(&words)?.to_vec();
        Some(Usage { at: format!("{at}: {line}"), words, is_whole: !is_pattern(line) })
    });
    usages.collect()
}

/// Whether a line has placeholders.
fn is_pattern(line: &str) -> bool {
    line.contains('[')
        || line.contains("...")
        || line.contains('…')
        || line.contains(" | ") && line.contains("SUBCOMMAND")
}

/// Inline code that begins with the command.
fn mention(page: &str, code: &str) -> Option<Usage> {
    let words = shell::split(code.strip_prefix("redlock ")?);
    (!words.is_empty()).then(|| Usage { at: format!("{page}: {code}"), words, is_whole: false })
}
