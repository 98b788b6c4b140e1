//! Finds uses of the command in the manual and the man pages: lines of code blocks, and mentions
//! such as `redlock init`.

use std::fs;
use std::path::Path;

use pulldown_cmark::{Event, Parser, Tag};

use super::{Usage, shell};

/// The folders with pages in Markdown or roff.
const FOLDERS: [&str; 5] =
    ["docs", "docs/internals", "examples", "redlock/src/manual", "redlock-cli/src/commands/man/details"];

pub(super) fn usages() -> Vec<Usage> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut usages = in_page(&root.join("README.md"));

    for entry in FOLDERS.iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap()) {
        let path = entry.unwrap().path();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("md") => usages.extend(in_page(&path)),
            Some("roff") => usages.extend(in_man_page(&path)),
            _ => {}
        }
    }
    usages
}

/// A man page sets code in bold.
fn in_man_page(path: &Path) -> Vec<Usage> {
    let text = fs::read_to_string(path).unwrap().replace("\\-", "-");
    let page = path.file_name().unwrap().to_string_lossy();
    let bold = text.split("\\fB").skip(1).filter_map(|rest| rest.split("\\fR").next());
    bold.filter_map(|code| mention(&page, code)).collect()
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
