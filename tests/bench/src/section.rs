//! The results of one benchmark, for its chapter and for stdout.

use std::fmt;

use super::table::Table;

/// A heading, the figures, and their interpretation.
#[derive(Default)]
pub struct Section {
    pub title: String,
    /// What was measured and how, and what it shows; Markdown, a paragraph each.
    pub text: Vec<String>,
    pub tables: Vec<Table>,
}

impl Section {
    pub fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), ..Self::default() }
    }

    /// Adds a paragraph.
    #[must_use]
    pub fn text(mut self, paragraph: impl Into<String>) -> Self {
        self.text.push(paragraph.into());
        self
    }

    /// Adds a table.
    #[must_use]
    pub fn table(mut self, table: Table) -> Self {
        self.tables.push(table);
        self
    }
}

impl fmt::Display for Section {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "## {}\n{}\n\n", self.title, self.text.join("\n\n"))?;
        for table in &self.tables {
            writeln!(f, "{table}")?;
        }
        Ok(())
    }
}
