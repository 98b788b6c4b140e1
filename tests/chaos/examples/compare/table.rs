//! Installs the other libraries, runs the tool once for each cell, and formats the results.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs};

use redlock_testkit::marked::Marks;
use redlock_testkit::python;
use serde_json::Value;

use crate::Result;

/// The faults, their scope, and whether the Redlock algorithm promises mutual exclusion under them.
const ROWS: [(&str, &str, &str); 10] = [
    ("kill", "minority", "yes"),
    ("pause", "minority", "yes"),
    ("partition", "minority", "yes"),
    ("delay,reset,reply-lost", "minority", "yes"),
    ("client-kill,client-pause", "minority", "yes"),
    ("kill", "majority", "yes"),
    ("clock,slew", "minority", "no"),
    ("amnesia", "majority", "no"),
    ("power", "majority", "no"),
    ("flush", "majority", "no"),
];

#[derive(clap::Parser)]
pub(crate) struct Options {
    /// The length of each run
    #[arg(long = "for", default_value = "30s", value_name = "DURATION")]
    length: String,
    /// Replace the table in this document
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let tool = env::current_exe()?;
    let folder = tool.with_file_name("compare-runs");
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let libraries: [(&str, [PathBuf; 2]); 4] = [
        ("redlock", [tool.clone(), "redlock".into()]),
        ("rslock", [tool.clone(), "rslock".into()]),
        ("redlock-py", [python::interpreter(&folder)?, sources.join("examples/client.py")]),
        ("node-redlock", ["node".into(), install_node_client(sources, &folder)?]),
    ];
    let names = libraries.each_ref().map(|(name, _)| *name).join(" | ");
    let mut table =
        format!("| `--faults` | `--scope` | promised by Redlock | {names} |\n{}|\n", "|---".repeat(7));
    print!("{table}");
    for (faults, scope, promised) in ROWS {
        let runs = libraries.each_ref().map(|(name, program)| {
            Command::new(&tool)
                .args([
                    "--json",
                    "--seed",
                    "1",
                    "--for",
                    &options.length,
                    "--faults",
                    faults,
                    "--scope",
                    scope,
                ])
                .arg("--report")
                .arg(folder.join(format!("{name}-{faults}-{scope}.html")))
                .arg("--")
                .args(program)
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()
        });
        let cells = runs.map(|run| cell(run?)).into_iter().collect::<Result<Vec<_>>>()?;
        let row = format!("| `{faults}` | {scope} | {promised} | {} |\n", cells.join(" | "));
        print!("{row}");
        table += &row;
    }
    eprintln!("The reports are in {}", folder.display());
    if let Some(document) = &options.write {
        let marks = Marks::new("libraries", "compare table --write");
        fs::write(document, marks.replace(&fs::read_to_string(document)?, &table)?)?;
    }
    Ok(())
}

fn cell(run: Child) -> Result<String> {
    let result: Value = serde_json::from_slice(&run.wait_with_output()?.stdout)?;
    let handovers = &result["handovers"];
    match (result["outcome"].as_str(), result["violations"][0]["rule"].as_str()) {
        (Some(outcome @ ("passed" | "inconclusive")), _) => Ok(format!("{outcome} ({handovers})")),
        (_, Some("mutual_exclusion")) => Ok(format!("**two holders** ({handovers})")),
        (_, Some(rule)) => Ok(format!("**{} failed** ({handovers})", rule.replace('_', " "))),
        _ => Err(format!("a run did not finish: {}", result["reason"]).into()),
    }
}

/// Installs the versions that the benchmarks pin, and returns the script beside them.
fn install_node_client(sources: &Path, folder: &Path) -> Result<PathBuf> {
    for file in ["package.json", "package-lock.json"] {
        fs::copy(sources.join("../bench/src/peers").join(file), folder.join(file))?;
    }
    python::succeed(Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit"]).current_dir(folder))?;
    let script = folder.join("client.mjs");
    fs::copy(sources.join("examples/compare/client.mjs"), &script)?;
    Ok(script)
}
