//! Tables with aligned columns.

use std::io::Write as _;

use tabwriter::TabWriter;

/// Aligns the columns, each after two spaces. Lines do not end with spaces. The caller escapes the
/// control characters in the cells.
pub(crate) fn align(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);

    // Writing to memory cannot fail.
    let mut writer = TabWriter::new(Vec::new()).minwidth(0);
    for row in rows {
        // A column ends at the first row that lacks its tab, so short rows get empty cells.
        let padding = "\t".repeat(columns - row.len());
        let _ = writeln!(writer, "  {}{padding}", row.join("\t"));
    }
    let table = writer.into_inner().unwrap_or_default();

    String::from_utf8_lossy(&table).lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
}

#[test]
fn short_rows_keep_the_columns_aligned() {
    let rows = [
        &["NODE", "VOTE", "TOKEN", "HOLDER"][..],
        &["a", "free", "1799152507"],
        &["b", "no reply"],
        &["c", "held", "7", "web-1"],
    ];
    let rows = rows.map(|row| row.iter().map(ToString::to_string).collect());

    let expected = [
        "  NODE  VOTE      TOKEN       HOLDER",
        "  a     free      1799152507",
        "  b     no reply",
        "  c     held      7           web-1",
    ];
    assert_eq!(align(&rows).lines().collect::<Vec<_>>(), expected);
}
