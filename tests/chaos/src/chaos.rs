//! One run: starts nodes and clients, injects faults, checks the history, and writes the results.

mod built_in;
mod commands;
mod estimate;
mod external;
mod json;
mod monitor;
mod options;
mod progress;
mod session;
mod stop;
mod summary;

pub use options::Options;

use std::error::Error;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use crate::diagnosis::Explanations;
use crate::history::History;
use crate::oracle::{self, Outcome, Verdict};
use crate::{open_files, report};
use session::Session;
use summary::Summary;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Performs a run, and prints its result. `tool` is the path of this command, which starts copies
/// of itself.
pub fn run(options: &Options, tool: &Path) -> Result<Outcome> {
    let result = record(options, tool)
        .and_then(|(history, verdict, explanations)| conclude(options, &history, &verdict, &explanations))
        .map_err(open_files::add_advice);

    if options.json
        && let Err(error) = &result
    {
        print(&format!("{}\n", json::error(&error.to_string())))?;
    }
    result
}

fn record(options: &Options, tool: &Path) -> Result<(History, Verdict, Explanations)> {
    options.validate()?;

    let mut session = Session::start(options, tool)?;
    let history = if options.has_program() { external::run(&mut session) } else { built_in::run(&session) }?;

    let verdict = oracle::evaluate(&history);
    let explanations = session.diagnosis.explain(&history, &verdict, &session::direct_urls(&*session.fleet));
    Ok((history, verdict, explanations))
}

fn conclude(
    options: &Options,
    history: &History,
    verdict: &Verdict,
    explanations: &Explanations,
) -> Result<Outcome> {
    let report = options.report.clone().unwrap_or_else(|| format!("chaos-{}.html", history.run.seed).into());
    if let Some(path) = &options.history {
        write(path, |file| history.write(file))?;
    }
    write(&report, |file| report::write(history, verdict, explanations, file))?;

    let summary =
        Summary { history, verdict, explanations, report: &report, history_file: options.history.as_deref() };
    print(&if options.json { format!("{}\n", json::result(&summary)) } else { summary.to_string() })?;
    Ok(verdict.outcome())
}

/// A reader that has gone, such as `head`, does not change the exit code.
fn print(text: &str) -> io::Result<()> {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

fn write(path: &Path, content: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) -> Result<()> {
    let written = File::create(path).map(BufWriter::new).and_then(|mut file| {
        content(&mut file)?;
        file.flush()
    });

    written.map_err(|error| format!("cannot write {}: {error}", path.display()).into())
}
