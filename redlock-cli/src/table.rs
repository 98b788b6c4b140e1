//! Tables with aligned columns.

use std::io::Write as _;

use tabwriter::TabWriter;

/// Aligns the columns, each after two spaces. Lines do not end with spaces. The caller escapes the
/// control characters in the cells.
pub(crate) fn align(rows: &[Vec<String>]) -> String {
    // Writing to memory cannot fail.
    let mut writer = TabWriter::new(Vec::new()).minwidth(0);
    for row in rows {
        let _ = writeln!(writer, "  {}", row.join("\t"));
    }
    let table = writer.into_inner().unwrap_or_default();

    String::from_utf8_lossy(&table).lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
}
