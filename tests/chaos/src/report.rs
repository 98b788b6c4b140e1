//! Writes a history as one HTML file: the verdict, a timeline, the violations, the configuration
//! and statistics.
//!
//! The file contains its style, picture and script. The picture is complete without the script,
//! which adds zoom, tooltips and filters.

mod explanation;
mod model;
mod page;
mod remedy;
mod summary;
mod tables;
mod timeline;
mod units;
mod violations;

pub(crate) use remedy::remedy;

use std::io;

use crate::diagnosis::Explanations;
use crate::history::History;
use crate::oracle::Verdict;
use model::Timeline;

pub fn write(
    history: &History,
    verdict: &Verdict,
    explanations: &Explanations,
    to: &mut impl io::Write,
) -> io::Result<()> {
    let timeline = Timeline::of(history);
    let html = page::page(&timeline, verdict, explanations).into_string();

    to.write_all(html.as_bytes())?;
    to.flush()
}
