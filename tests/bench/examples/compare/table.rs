//! Installs the other libraries, runs the tool once for each cell, and formats the results.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{env, fs};

use redlock_testkit::marked::Marks;
use redlock_testkit::python;
use serde_json::Value;

use crate::Result;

/// The value of `--faults` in each column. The first column has the default faults.
const FAULTS: [Option<&str>; 4] = [None, Some("late-grant"), Some("delay,reset,reply-lost"), Some("amnesia")];

#[derive(clap::Parser)]
pub(crate) struct Options {
    /// The length of each run
    #[arg(long = "for", default_value = "60s", value_name = "DURATION")]
    length: String,
    /// Replace the table in this document
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let tool = env::current_exe()?;
    let folder = tool.with_file_name("compare-runs");
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let interpreter = python::interpreter(&folder)?;
    let python = || [interpreter.clone(), sources.join("examples/compare/clients.py")].to_vec();
    // Each program gets the name of its library as the last argument.
    let libraries = [
        ("redlock", "5", vec![tool.clone()]),
        ("rslock", "5", vec![tool.clone()]),
        ("redlock-py", "5", python()),
        ("pottery", "5", python()),
        ("node-redlock", "5", vec!["node".into(), install_node_client(sources, &folder)?]),
        ("redis-py", "1", python()),
        ("redissun", "1", vec![tool.clone()]),
    ];
    let titles =
        FAULTS.map(|faults| faults.map_or("default faults".to_owned(), |faults| format!("`{faults}`")));
    let mut table = format!("| library | {} |\n{}|\n", titles.join(" | "), "|---".repeat(1 + FAULTS.len()));
    print!("{table}");
    for (name, nodes, program) in libraries {
        // Runs side by side overload a small machine, and then end without a verdict.
        let runs = FAULTS.map(|faults| {
            Command::new(&tool)
                .args(["--json", "--seed", "1", "--for", &options.length, "--nodes", nodes])
                .args(faults.map(|faults| format!("--faults={faults}")))
                .arg("--report")
                .arg(folder.join(format!("{name}-{}.html", faults.unwrap_or("default"))))
                .arg("--")
                .args(&program)
                .arg(name)
                .output()
        });
        let cells = runs.map(|run| cell(run?)).into_iter().collect::<Result<Vec<_>>>()?;
        let row = format!("| {name} | {} |\n", cells.join(" | "));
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

fn cell(run: Output) -> Result<String> {
    let result: Value = serde_json::from_slice(&run.stdout)?;
    let handovers = &result["handovers"];
    match (result["outcome"].as_str(), result["violations"][0]["rule"].as_str()) {
        (Some(outcome @ ("passed" | "inconclusive")), _) => Ok(format!("{outcome} ({handovers})")),
        _ if result["cause"]["kind"] == "late_grant" => Ok("**expired lock**".to_owned()),
        _ if result["cause"]["kind"] == "node_lost_key" => Ok("**lost key**".to_owned()),
        (_, Some("mutual_exclusion")) => Ok("**two holders**".to_owned()),
        (_, Some(rule)) => Ok(format!("**{} failed**", rule.replace('_', " "))),
        _ => Err(format!("a run did not finish: {}", result["reason"]).into()),
    }
}

/// Installs the pinned packages, and returns the script beside them.
fn install_node_client(sources: &Path, folder: &Path) -> Result<PathBuf> {
    for file in ["package.json", "package-lock.json"] {
        fs::copy(sources.join("examples/compare").join(file), folder.join(file))?;
    }
    python::succeed(Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit"]).current_dir(folder))?;
    let script = folder.join("client.mjs");
    fs::copy(sources.join("examples/compare/client.mjs"), &script)?;
    Ok(script)
}
