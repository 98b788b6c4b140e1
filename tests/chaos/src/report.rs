//! One HTML file that shows a history: the verdict, what was run, the figures, and a timeline of locks, clients and
//! nodes.
//!
//! The file contains its style, picture and script. The picture is complete without the script, which
//! adds zooming, descriptions under the pointer and filters.

mod model;
mod page;
mod summary;
mod tables;
mod timeline;
mod units;
mod violations;

use std::io;

use crate::history::History;
use crate::oracle::Verdict;
use model::Timeline;

pub fn write(history: &History, verdict: &Verdict, to: &mut impl io::Write) -> io::Result<()> {
    let timeline = Timeline::of(history);
    to.write_all(page::page(&timeline, verdict).into_string().as_bytes())?;
    to.flush()
}
