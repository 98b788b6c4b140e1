//! The results of one benchmark, for its chapter and for stdout.

use std::fmt;

use super::plot::Plot;
use super::table::Table;

/// A heading, the figures, and their interpretation.
#[derive(Default)]
pub struct Section {
    pub title: String,
    /// What was measured and how, and what it shows; Markdown, a paragraph each.
    pub text: Vec<String>,
    pub table: Option<Table>,
    pub plots: Vec<Plot>,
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

    /// Sets the one table.
    #[must_use]
    pub fn table(self, table: Table) -> Self {
        Self { table: Some(table), ..self }
    }

    /// Adds a plot.
    #[must_use]
    pub fn plot(mut self, plot: Plot) -> Self {
        self.plots.push(plot);
        self
    }

    /// The chapter, with pictures that lie in `folder` beside the document.
    pub fn to_markdown(&self, folder: &str) -> String {
        let pictures = self.plots.iter().map(|plot| format!("![{}]({folder}/{}.svg)", plot.title, plot.file));
        self.words_and_figures() + &pictures.collect::<Vec<_>>().join(" ")
    }

    fn words_and_figures(&self) -> String {
        let table = self.table.as_ref().map(|table| format!("{table}\n")).unwrap_or_default();
        format!("## {}\n{}\n\n{table}", self.title, self.text.join("\n\n"))
    }
}

impl fmt::Display for Section {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words_and_figures())
    }
}
