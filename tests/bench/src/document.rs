//! The document that benchmarks write their chapters into, and the pictures beside it.

use std::fs;
use std::path::{Path, PathBuf};

use redlock_testkit::marked::Marks;

use super::Result;
use super::section::{Section, Verdict};
use super::{draw, table::Table};

/// A document with marks for what is made: a chapter a benchmark, the goals, the machine. What stands around them stays.
pub struct Document {
    path: PathBuf,
}

impl Document {
    /// The document at `path`, which must have the marks for these benchmarks: better told before they run than after.
    pub fn open(path: &Path, benchmarks: &[&str]) -> Result<Self> {
        let document = Self { path: path.to_owned() };
        let text = document.read()?;
        for name in benchmarks.iter().chain([&"goals", &"machine"]) {
            marks(name).part(&text).map_err(|error| document.named(error))?;
        }
        Ok(document)
    }

    /// Puts what a benchmark found in the place of its chapter and of its goals, and draws its pictures.
    pub fn write(&self, benchmark: &str, section: &Section) -> Result<()> {
        let folder = self.path.with_extension("");
        fs::create_dir_all(&folder)?;
        for plot in &section.plots {
            fs::write(folder.join(plot.file).with_extension("svg"), draw::svg(plot)?)?;
        }
        let folder = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let text = marks(benchmark).replace(&self.read()?, &section.to_markdown(&folder));
        let text = text.map_err(|error| self.named(error))?;
        let goals = marks("goals");
        let rows = with_goals(goals.part(&text)?, benchmark, &section.verdicts);
        Ok(fs::write(&self.path, goals.replace(&text, &rows)?)?)
    }

    /// Says what all figures were measured on.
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

fn marks(name: &str) -> Marks {
    match name {
        "goals" | "machine" => Marks::new(name, "bench all --write"),
        _ => Marks::new(name, &format!("bench {name} --write")),
    }
}

/// The table of goals with these ones of a benchmark in the place of its former ones; the rows of the others stay.
fn with_goals(before: &str, benchmark: &str, verdicts: &[Verdict]) -> String {
    let mark = format!("`{benchmark}`");
    let rows: Vec<Vec<&str>> = before.lines().skip_while(|line| line.is_empty()).skip(2).map(cells).collect();
    let is_ours = |row: &Vec<&str>| row.last() == Some(&mark.as_str());
    let at = rows.iter().position(is_ours).unwrap_or(rows.len());
    let mut table = Table::new(["goal", "reached", "benchmark"]);
    let (ahead, behind) = rows.split_at(at);
    ahead.iter().for_each(|row| table.row(row.iter().copied()));
    for Verdict { goal, reached } in verdicts {
        table.row([goal, reached, &mark].map(|cell| cell.replace('|', "/")));
    }
    behind.iter().filter(|row| !is_ours(row)).for_each(|row| table.row(row.iter().copied()));
    table.to_string()
}

fn cells(row: &str) -> Vec<&str> {
    row.trim().trim_matches('|').split('|').map(str::trim).collect()
}
