//! Generated parts of a document, each between two marks. The text around them is not generated.

use std::io;

/// The two lines around a part.
#[derive(Debug, Clone)]
pub struct Marks {
    begin: String,
    end: String,
}

impl Marks {
    /// The marks of the part `name`, which `command` generates.
    pub fn new(name: &str, command: &str) -> Self {
        Self {
            begin: format!("<!-- {name}: made by `{command}` -->"),
            end: format!("<!-- end of {name} -->"),
        }
    }

    pub fn part<'a>(&self, document: &'a str) -> io::Result<&'a str> {
        Ok(self.split(document)?.1)
    }

    /// Returns the document with `part` between the marks.
    pub fn replace(&self, document: &str, part: &str) -> io::Result<String> {
        let (before, _, behind) = self.split(document)?;
        Ok(format!("{before}{}\n{}\n{}{behind}", self.begin, part.trim_matches('\n'), self.end))
    }

    fn split<'a>(&self, document: &'a str) -> io::Result<(&'a str, &'a str, &'a str)> {
        let around = document.split_once(&self.begin).and_then(|(before, rest)| {
            let (part, behind) = rest.split_once(&self.end)?;
            Some((before, part, behind))
        });
        around.ok_or_else(|| {
            let detail = format!("expected the lines `{}` and `{}`", self.begin, self.end);
            io::Error::new(io::ErrorKind::InvalidData, detail)
        })
    }
}
