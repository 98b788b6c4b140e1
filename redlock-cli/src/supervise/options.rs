//! The options that `redlock run` and `redlock elect` share.

pub(super) mod grouping;
pub(super) mod margins;

use std::time::Duration;

use rustix::process::Signal;

use super::signal_rule::{self, HANDLED, Rule, Workload};
use crate::duration;
use crate::exit::CliError;
use grouping::Grouping;

#[derive(Debug, clap::Args)]
pub(crate) struct SignalArgs {
    /// Kill the command and all its processes if they are still running this long after a stop
    /// request [default: no limit]
    ///
    /// Every process gets SIGTERM before that: the steps of a shell script halfway to the deadline,
    /// and all others shortly before it. The lock is renewed meanwhile. Choose a shorter timeout
    /// than systemd or Kubernetes uses. If the lock cannot be renewed, the command may be killed
    /// earlier: see --grace. With 0 it is killed immediately.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(super) stop_timeout: Option<Duration>,
    /// Treat this signal as a request to stop, like TERM, INT and QUIT: WINCH, SIGUSR1, 10
    ///
    /// The command gets that same signal, and a process that is waiting for the lock exits. Repeat
    /// the option for several signals, or separate them with commas.
    #[arg(long, value_name = "SIGNAL", value_parser = |text: &str| parse_list(text, parse))]
    stop_signal: Vec<Signals>,
    /// Treat this signal as a reload: the command gets it, and a process that is waiting for the
    /// lock ignores it
    ///
    /// For `redlock elect`, HUP, USR1 and USR2 are reload signals too, unless --stop-signal names
    /// them. Repeat the option for several signals, or separate them with commas.
    #[arg(long, value_name = "SIGNAL", value_parser = |text: &str| parse_list(text, parse_reload))]
    reload_signal: Vec<Signals>,
    /// Leave the command in the caller's process group, as flock(1) does, so that both can use the
    /// terminal
    ///
    /// The default is REDLOCK_FOREGROUND (true or false). Use it if a script prompts or shows a
    /// progress bar while the command runs. `kill 0` in the command then reaches the caller too.
    /// All processes of the command are still stopped before the lock ends. This requires Linux,
    /// and /proc without hidepid; elsewhere the option is rejected.
    #[arg(long)]
    foreground: bool,
}

/// The value of one option. Without the alias, clap would expect a parser of single signals.
type Signals = Vec<Signal>;

impl SignalArgs {
    pub(super) fn grouping(&self) -> Result<Grouping, CliError> {
        Grouping::new(self.foreground)
    }

    /// The rule for signals. Fails if the options give one signal two meanings.
    pub(super) fn rule(&self, workload: Workload) -> Result<Rule, CliError> {
        let stop = self.stop_signal.concat();
        let reload = self.reload_signal.concat();
        if let Some(&both) = stop.iter().find(|signal| reload.contains(signal)) {
            return Err(CliError::Usage(format!(
                "--stop-signal and --reload-signal both name {}; remove it from one of them",
                signal_rule::name(both)
            )));
        }

        Ok(Rule { workload, stop, reload })
    }
}

/// Parses signals that are separated by commas. A comma may follow the last one.
fn parse_list(text: &str, parse: fn(&str) -> Result<Signal, String>) -> Result<Signals, String> {
    crate::parse::trim(text).trim_end_matches(',').split(',').map(parse).collect()
}

/// Parses a name in any case, with or without `SIG`, or a number.
fn parse(text: &str) -> Result<Signal, String> {
    let text = crate::parse::trim(text);
    let upper = text.to_ascii_uppercase();
    let wanted = upper.strip_prefix("SIG").unwrap_or(&upper);

    for (name, signal) in configurable_signals() {
        if name == wanted || text.parse() == Ok(signal.as_raw()) {
            return Ok(signal);
        }
    }

    let names: Vec<&str> = configurable_signals().map(|(name, _)| name).collect();
    Err(format!("expected one of {}, or its number", names.join(", ")))
}

/// The signals that an option may name. Those of job control keep their meaning.
fn configurable_signals() -> impl Iterator<Item = (&'static str, Signal)> {
    HANDLED.into_iter().filter(|&(_, signal)| signal != Signal::TSTP && signal != Signal::CONT)
}

fn parse_reload(text: &str) -> Result<Signal, String> {
    match parse(text)? {
        Signal::TERM => Err("TERM is always a request to stop; name another signal".to_owned()),
        signal => Ok(signal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_accepted() {
        for text in ["HUP", "SIGHUP", "hup", "SigHup", "1"] {
            assert_eq!(parse(text), Ok(Signal::HUP), "{text}");
        }
    }

    #[test]
    fn list_may_end_with_a_comma() {
        assert_eq!(parse_list("hup, usr1,\r\n", parse), Ok(vec![Signal::HUP, Signal::USR1]));
        assert!(["", ",", "hup,kill,"].iter().all(|text| parse_list(text, parse).is_err()));
    }

    #[test]
    fn impossible_signals_are_refused() {
        for text in ["", "SIG", "SIG1", "0", "-1", "9", "KILL", "STOP", "CHLD", "TSTP", "CONT", "99999999999"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(parse("term").is_ok() && parse_reload("term").is_err());
    }
}
