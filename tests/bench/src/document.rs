//! The document that benchmarks write their chapters into.

use std::fs;
use std::path::{Path, PathBuf};

use redlock_testkit::marked::Marks;

use super::Result;
use super::section::Section;

const APPENDIX: &str = ", appendix";

/// A document with marks around its generated parts: a chapter for each benchmark, and the machine.
/// Other text is kept.
pub struct Document {
    path: PathBuf,
}

impl Document {
    /// Opens the document, and checks that it has marks, so that a wrong path fails before any
    /// benchmark runs.
    pub fn open(path: &Path) -> Result<Self> {
        let document = Self { path: path.to_owned() };
        marks("machine").part(&document.read()?).map_err(|error| document.named(error))?;
        Ok(document)
    }

    /// Whether the document has the marks of a chapter.
    pub fn has_chapter(&self, name: &str) -> bool {
        self.read().is_ok_and(|text| marks(name).part(&text).is_ok())
    }

    /// Replaces a chapter with new results.
    pub fn write(&self, name: &str, section: &Section) -> Result<()> {
        let text = marks(name).replace(&self.read()?, &section.to_string());
        let text = text.map_err(|error| self.named(error))?;
        Ok(fs::write(&self.path, text)?)
    }

    /// Writes the description of the machine's software.
    pub fn write_machine(&self, description: &str) -> Result<()> {
        Ok(fs::write(&self.path, marks("machine").replace(&self.read()?, description)?)?)
    }

    fn read(&self) -> Result<String> {
        fs::read_to_string(&self.path).map_err(|error| self.named(error))
    }

    fn named(&self, error: std::io::Error) -> Box<dyn std::error::Error + Send + Sync> {
        format!("{}: {error}", self.path.display()).into()
    }
}

/// The name of the chapter for a benchmark's appendix.
pub fn appendix_of(benchmark: &str) -> String {
    format!("{benchmark}{APPENDIX}")
}

/// The marks around a chapter.
fn marks(name: &str) -> Marks {
    let benchmark = if name == "machine" { "all" } else { name.trim_end_matches(APPENDIX) };
    Marks::new(name, &format!("bench {benchmark} --write"))
}
