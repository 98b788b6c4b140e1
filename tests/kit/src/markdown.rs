//! Reads parts of the manual's pages.

/// The contents of the code blocks whose language starts with `language`.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let blocks = page.split("```").skip(1).step_by(2).filter(|block| block.starts_with(language));
    blocks.map(|block| block.split_once('\n').unwrap().1).collect()
}

/// The parts between the code blocks.
pub fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2)
}

/// The inline code.
pub fn code(text: &str) -> impl Iterator<Item = &str> {
    prose(text).flat_map(|part| part.split('`').skip(1).step_by(2))
}

/// The text under a second-level heading.
pub fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let section = page.split("\n## ").find_map(|section| section.strip_prefix(heading)?.strip_prefix('\n'));
    section.unwrap_or_else(|| panic!("no section has the heading {heading}"))
}

/// The cells of a table row. An escaped `\|` stays in its cell.
pub fn cells(row: &str) -> Vec<&str> {
    row.trim_start_matches('|').split_terminator(" |").map(str::trim).collect()
}

/// The rows below the table header that starts with `head`.
pub fn table<'a>(page: &'a str, head: &str) -> Vec<Vec<&'a str>> {
    let lines = page.lines().skip_while(|line| !line.starts_with(head)).skip(2);
    let rows: Vec<_> = lines.take_while(|line| line.starts_with('|')).map(cells).collect();
    assert!(!rows.is_empty(), "no table starts with {head}");
    rows
}
