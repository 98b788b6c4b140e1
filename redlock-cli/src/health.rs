//! The health file of a candidate, and the probes that read it.
//!
//! The file is one line, `UNTIL STATE`. The state is valid until that time of this machine's
//! suspend-aware clock. A candidate that hangs no longer writes the file, so its state expires. The
//! state of a leader never outlasts its leadership.
//!
//! The line may end with ` used-priority=N`. It tells the next process that a term with this
//! priority has begun, and has ended neither with exit code 0 nor by a request to stop.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use redlock::Instant;

use crate::{atomic_file, exit, output};

/// The longest validity of a report. Much longer than the time between two writes, because a
/// machine may be busy.
pub(crate) const MAX_VALIDITY: Duration = Duration::from_secs(10);

/// The start of the optional last part of the line.
const USED_PRIORITY: &str = " used-priority=";

/// The state of a candidate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
    /// Waits to lead.
    Standby,
    /// Leads, and no check has passed yet.
    Starting,
    /// Leads, and runs its command.
    Leading,
    /// Leads, and its command is ending.
    Stopping,
    /// The check has failed, for this reason.
    Stalled(String),
    /// The leadership was lost, and the command has not ended.
    Overdue,
    /// The nodes refuse the login or the settings.
    Refused,
    /// The client no longer renews the leadership.
    Wedged,
    /// The candidate has exited, or is about to.
    Ended,
}

/// The content of a health file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) until: Instant,
    pub(crate) state: State,
    pub(crate) used_priority: Option<u64>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.until.as_nanos())?;

        // These words must stay, because the probe may be another build than the candidate, and
        // rejects a state that it does not know.
        let text = match &self.state {
            State::Standby => "standby",
            State::Starting => "leading starting",
            State::Leading => "leading",
            State::Stopping => "well",
            State::Stalled(why) => {
                f.write_str("stalled ")?;
                why
            }
            State::Overdue => "overdue",
            State::Refused => "refused",
            State::Wedged => "wedged",
            State::Ended => "ended",
        };
        f.write_str(text)?;

        if let Some(priority) = self.used_priority {
            write!(f, "{USED_PRIORITY}{priority}")?;
        }
        Ok(())
    }
}

impl Report {
    fn parse(text: &str) -> Option<Self> {
        let (until, state) = text.trim_end().split_once(' ')?;
        let (state, used_priority) = state.rsplit_once(USED_PRIORITY).unwrap_or((state, ""));
        let state = match state.split_once(' ').unwrap_or((state, "")) {
            ("standby", _) => State::Standby,
            ("leading", "starting") => State::Starting,
            ("leading", _) => State::Leading,
            ("well", _) => State::Stopping,
            ("stalled", why) => State::Stalled(why.to_owned()),
            ("overdue", _) => State::Overdue,
            ("refused", _) => State::Refused,
            ("wedged", _) => State::Wedged,
            ("ended", _) => State::Ended,
            _ => return None,
        };

        let until = Instant::from_nanos(until.parse().ok()?);
        Some(Self { until, state, used_priority: used_priority.parse().ok() })
    }

    pub(crate) fn read(file: &Path) -> Result<Self, String> {
        let file = File::open(file).map_err(|error| error.to_string())?;
        // The limit is for files that are no health files.
        let text = io::read_to_string(file.take(4_096)).map_err(|error| error.to_string())?;

        Self::parse(&text)
            .ok_or_else(|| "this is not a health file; give the path of --health-file".to_owned())
    }

    pub(crate) fn write(&self, file: &Path) -> io::Result<()> {
        atomic_file::replace(file, format!("{self}\n").as_bytes(), None)
    }

    /// The role of a healthy candidate, or why it is unhealthy. Read `now` after the file.
    fn role(&self, now: Instant) -> Result<&'static str, String> {
        let role = match &self.state {
            State::Standby => Ok("standby"),
            State::Starting | State::Leading => Ok("leading"),
            State::Stopping => Ok("stopping"),
            State::Stalled(why) => return Err(why.clone()),
            State::Overdue => Err("the leadership was lost, and the command has not ended"),
            State::Refused => Err("the nodes reject the candidate's login or settings"),
            State::Wedged => Err("the leadership is no longer being renewed"),
            State::Ended => return Err("the candidate has ended".to_owned()),
        };

        // A failed check and the end stay true. Any other state counts only while the report is
        // valid.
        if now >= self.until {
            let ago = now.saturating_since(self.until);
            return Err(format!(
                "the candidate has not updated the health file in time; it expired {ago:.0?} ago"
            ));
        }
        if self.until > now.saturating_add(MAX_VALIDITY) {
            return Err("it was written before this machine restarted, or on another machine".to_owned());
        }
        role.map_err(str::to_owned)
    }

    /// As [`role`](Self::role), but only a leader that runs its command passes.
    fn leading(&self, now: Instant) -> Result<&'static str, String> {
        let role = self.role(now)?;
        match self.state {
            State::Starting | State::Leading => Ok(role),
            State::Stopping => Err("the leader is stopping".to_owned()),
            _ => Err("the candidate is a standby".to_owned()),
        }
    }

    /// As [`leading`](Self::leading), but only after a good check.
    fn ready(&self, now: Instant) -> Result<&'static str, String> {
        let role = self.leading(now)?;
        if self.state == State::Starting {
            return Err("the leader is starting, and no check has passed yet".to_owned());
        }
        Ok(role)
    }
}

/// Reports whether the candidate that writes this file is healthy.
pub(crate) fn probe(file: &Path) -> ExitCode {
    run_probe(file, Report::role)
}

/// Reports whether the candidate that writes this file leads and runs its command.
pub(crate) fn probe_leading(file: &Path, must_be_ready: bool) -> ExitCode {
    run_probe(file, if must_be_ready { Report::ready } else { Report::leading })
}

fn run_probe(file: &Path, judge: fn(&Report, Instant) -> Result<&'static str, String>) -> ExitCode {
    match Report::read(file).and_then(|report| judge(&report, Instant::now())) {
        Ok(role) => {
            output::line(role);
            ExitCode::SUCCESS
        }
        Err(why) => exit::failure(format!("{}: {why}", file.display())),
    }
}

/// Withdraws the healthy report of a keeper that has died.
pub(crate) fn withdraw(file: &Path) {
    if let Ok(report) = Report::read(file)
        && report.role(Instant::now()).is_ok()
    {
        // After an error the report expires.
        let _ = Report { until: Instant::now(), state: State::Ended, ..report }.write(file);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(100);

    fn report(text: &str) -> Report {
        let report = Report::parse(text).unwrap();
        assert_eq!(report.to_string(), text);
        report
    }

    #[test]
    fn only_a_fresh_and_good_state_is_healthy() {
        for (text, role) in [("101 leading", "leading"), ("101 standby", "standby"), ("101 well", "stopping")]
        {
            assert_eq!(report(text).role(NOW), Ok(role));
        }
        for bad in ["100 leading", "101 overdue", "101 wedged", "101 refused", "101 ended"] {
            assert!(report(bad).role(NOW).is_err(), "{bad}");
        }
        assert_eq!(report("1 stalled no reply used-priority=7").role(NOW), Err("no reply".to_owned()));
    }

    #[test]
    fn only_a_fresh_leader_is_leading() {
        assert!(report("101 leading").leading(NOW).is_ok());
        for bad in ["100 leading", "101 standby", "101 well", "101 wedged", "101 stalled why"] {
            assert!(report(bad).leading(NOW).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_report_from_before_a_reboot_is_refused() {
        assert!(report("10000000100 leading").role(NOW).is_ok());
        assert!(report("10000000101 leading").role(NOW).unwrap_err().contains("restarted"));
    }

    #[test]
    fn other_text_is_no_report() {
        for text in ["", "leading", "x leading", "101 what"] {
            assert_eq!(Report::parse(text), None, "{text}");
        }
    }
}
