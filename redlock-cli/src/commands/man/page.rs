//! Writes manual pages in roff.

use std::fmt::Write as _;
use std::io;

use clap::Command;
use clap_mangen::Man;

use super::codes::{self, ExitCode};
use super::json;

/// Tells `man` that the page has tables.
const HAS_TABLES: &str = "'\\\" t\n";

/// The page of `redlock`: an overview with the exit codes of all subcommands.
pub(super) fn of_redlock(redlock: &Command) -> io::Result<String> {
    let man = Man::new(redlock.clone());
    let mut page = beginning(&man)?;
    page += &rendered(|out| man.render_subcommands_section(out))?;
    page += &rendered(|out| man.render_options_section(out))?;

    page += ".SH \"EXIT STATUS\"\n.TS\nl l lx.\n";
    for command in visible_subcommands(redlock) {
        for (index, code) in codes::parse(command).into_iter().enumerate() {
            let name = if index == 0 { command.get_name() } else { "" };
            // Writing to a string does not fail.
            let _ = writeln!(page, "{}\t{}", escaped(name), row(&code));
        }
    }
    page += ".TE\n";
    page += UNWRITTEN_OUTPUT;

    page += ENVIRONMENT;

    page += ".SH \"SEE ALSO\"\n";
    let others: Vec<String> = visible_subcommands(redlock)
        .map(|command| format!("\\fBredlock\\-{}\\fR(1)", escaped(command.get_name())))
        .collect();
    page += &others.join(", ");
    page += "\n";
    page += &rendered(|out| man.render_version_section(out))?;
    Ok(page)
}

/// The page of a subcommand.
pub(super) fn of_subcommand(command: &Command) -> io::Result<String> {
    let man = Man::new(command.clone());
    let mut page = beginning(&man)?;
    page += &rendered(|out| man.render_options_section(out))?;

    // Nested subcommands have no pages of their own.
    if visible_subcommands(command).next().is_some() {
        page += &rendered(|out| man.render_subcommands_section(out))?;
        for sub in visible_subcommands(command) {
            let man = Man::new(sub.clone());
            let _ = writeln!(page, ".SH \"{}\"", escaped(&sub.get_name().to_uppercase()));
            page += &rendered(|out| man.render_synopsis_section(out))?.replace(".SH SYNOPSIS\n", "");
            page +=
                &rendered(|out| man.render_description_section(out))?.replace(".SH DESCRIPTION\n", ".PP\n");
            page += &rendered(|out| man.render_options_section(out))?.replace(".SH OPTIONS\n", ".PP\n");
        }
    }

    page += &notes(&codes::notes(command));
    page += details(command.get_name());
    page += &json::section(command.get_name());

    page += ".SH \"EXIT STATUS\"\n.TS\nl lx.\n";
    for code in codes::parse(command) {
        let _ = writeln!(page, "{}", row(&code));
    }
    page += ".TE\n.SH \"SEE ALSO\"\n\\fBredlock\\fR(1)\n";
    Ok(page)
}

pub(super) fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|sub| !sub.is_hide_set())
}

/// The sections that every page begins with.
fn beginning(man: &Man) -> io::Result<String> {
    let sections = rendered(|out| {
        man.render_title(out)?;
        man.render_name_section(out)?;
        man.render_synopsis_section(out)?;
        man.render_description_section(out)
    })?;
    Ok(HAS_TABLES.to_owned() + &sections)
}

/// The sections on rare cases, which would make `--help` too long.
fn details(subcommand: &str) -> &'static str {
    match subcommand {
        "doctor" => concat!(include_str!("details/doctor.roff"), include_str!("details/findings.roff")),
        "elect" => include_str!("details/elect.roff"),
        "init" => include_str!("details/init.roff"),
        "nodes" => include_str!("details/nodes.roff"),
        "revoke" => include_str!("details/revoke.roff"),
        "run" => include_str!("details/run.roff"),
        "status" => include_str!("details/status.roff"),
        "wait" => include_str!("details/wait.roff"),
        _ => "",
    }
}

const UNWRITTEN_OUTPUT: &str = ".PP
Every subcommand exits with 1 instead of 0 if its output cannot be written, for example to a full disk.
A closed pipe is not an error.
";

const ENVIRONMENT: &str = ".SH ENVIRONMENT
.TP
\\fBREDLOCK_CONFIG\\fR
The configuration file, if neither \\-\\-config nor \\-\\-nodes is given.
.TP
\\fBREDLOCK_NODES\\fR
The URLs of the nodes, separated by commas, if REDLOCK_CONFIG is not set either.
An empty item is an error, except after one trailing comma.
.TP
\\fBREDLOCK_NODE_SET\\fR
The number of the node set that REDLOCK_NODES lists. 0 if it is not set.
.TP
\\fBREDLOCK_MAX_EXPIRATION\\fR
The longest TTL of any client (maxExpiration), if \\-\\-max\\-ttl is not given.
.TP
\\fBREDLOCK_TRUST_AOF\\fR
true or false (also yes, no, on, off, 1 or 0): the value of trustAof, if \\-\\-trust\\-aof is not given.
.TP
\\fBREDLOCK_PASSWORD\\fR
The password for all nodes that have none in their URL or in the configuration. The command that runs under a lock does not inherit it.
.TP
\\fBREDLOCK_PASSWORD_FILE\\fR
A file with that password, if neither \\-\\-password\\-file nor REDLOCK_PASSWORD is given.
.TP
\\fBREDLOCK_USERNAME\\fR
The user for that password, with a list of URLs that have no login.
.TP
\\fBREDLOCK_CA_FILE\\fR
The certificate authorities (caFile), with a list of URLs that all have TLS (rediss://).
While it is set, a node without TLS is refused, also in a configuration file.
.TP
\\fBREDLOCK_FOREGROUND\\fR
true or false: whether run and elect act as with \\-\\-foreground. The command inherits it.
.TP
\\fBNO_COLOR\\fR
If it is set and not empty, the output has no colours.
.PP
REDLOCK_ADDRS, REDLOCK_DB, REDLOCK_DIRECTORY, REDLOCK_MASTER_NAME, REDLOCK_MAX_TTL, REDLOCK_PREFIX, REDLOCK_TAKEOVER_DELAY and REDLOCK_TLS are not read.
It is an error if one differs from the setting in effect.
REDLOCK_CERT_FILE and REDLOCK_KEY_FILE are not read either, and are an error if a server gets no client certificate.
";

/// Paragraphs of notes. One with a heading (`Examples:`) becomes a section, and keeps its lines.
fn notes(text: &str) -> String {
    let mut page = String::new();
    let mut in_notes = false;
    for paragraph in text.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty()) {
        let (first, rest) = paragraph.split_once('\n').unwrap_or((paragraph, ""));
        let _ = match first.strip_suffix(':') {
            Some(heading) if rest.starts_with(' ') => {
                in_notes = false;
                writeln!(page, ".SH \"{}\"\n.nf\n{}\n.fi", escaped(&heading.to_uppercase()), escaped(rest))
            }
            _ => {
                page += if in_notes { ".PP\n" } else { ".SH NOTES\n" };
                in_notes = true;
                writeln!(page, "{}", escaped(paragraph))
            }
        };
    }
    page
}

/// Two cells of a table. The second takes all the width that is left.
fn row(code: &ExitCode) -> String {
    format!("{}\tT{{\n{}\nT}}", escaped(&code.code), escaped(&code.meaning))
}

/// Collects the roff that `section` writes.
fn rendered(section: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) -> io::Result<String> {
    let mut roff = Vec::new();
    section(&mut roff)?;
    Ok(String::from_utf8_lossy(&roff).into_owned())
}

/// Escapes what roff would interpret.
pub(super) fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    let lines = text
        .lines()
        .map(|line| if line.starts_with(['.', '\'']) { format!("\\&{line}") } else { line.to_owned() });
    lines.collect::<Vec<_>>().join("\n")
}
