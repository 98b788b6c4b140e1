//! The document that benchmarks write their chapters into.

use std::fs;
use std::path::{Path, PathBuf};

use redlock_testkit::marked::Marks;

use super::Result;
use super::section::Section;

/// A document with marks around its generated parts: a chapter for each benchmark, and the machine.
/// Other text is kept.
pub struct Document {
    path: PathBuf,
}

impl Document {
    /// Opens the document, and checks its marks for these benchmarks, so that a missing one fails
    /// before they run.
    pub fn open(path: &Path, benchmarks: &[&str]) -> Result<Self> {
        let document = Self { path: path.to_owned() };
        let text = document.read()?;
        for name in benchmarks.iter().chain([&"machine"]) {
            marks(name).part(&text).map_err(|error| document.named(error))?;
        }
        Ok(document)
    }

    /// Whether the document has the marks of a benchmark.
    pub fn has_chapter(&self, benchmark: &str) -> bool {
        self.read().is_ok_and(|text| marks(benchmark).part(&text).is_ok())
    }

    /// Replaces a benchmark's chapter with its results.
    pub fn write(&self, benchmark: &str, section: &Section) -> Result<()> {
        let text = marks(benchmark).replace(&self.read()?, &section.to_string());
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

/// The marks around the chapter of a benchmark.
pub fn marks(name: &str) -> Marks {
    match name {
        "machine" => Marks::new(name, "bench all --write"),
        _ => Marks::new(name, &format!("bench {name} --write")),
    }
}
