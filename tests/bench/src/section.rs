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
    /// Further results of the same run, for a chapter on another page.
    pub appendix: Option<Box<Section>>,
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

    #[must_use]
    pub fn appendix(mut self, appendix: Self) -> Self {
        self.appendix = Some(Box::new(appendix));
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
