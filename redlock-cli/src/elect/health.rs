//! The health file of a candidate, and the probe that reads it.
//!
//! The file is one line, `UNTIL STATE`. The state is valid until that time of this machine's suspend-aware clock. A candidate that hangs
//! no longer writes the file, so its state expires.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use redlock::{Election, Health, Instant};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::atomic_file;
use crate::exit;
use crate::output;

const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// Much longer than the interval, because a machine may be busy.
const VALID_FOR: Duration = Duration::from_secs(10);

/// Writes the file now, and regularly from a task of this runtime. A runtime that hangs does not run the task.
pub(super) fn write_regularly(file: PathBuf, election: Election) -> io::Result<()> {
    write(&file, election.health())?;
    tokio::spawn(async move {
        loop {
            sleep(WRITE_INTERVAL).await;
            let (file, health) = (file.clone(), election.health());
            // A disk that hangs must not block this runtime, which ends the command in time. An error needs no report: the next
            // write may succeed, and otherwise the probe finds an expired state.
            let _ = spawn_blocking(move || write(&file, health)).await;
        }
    });
    Ok(())
}

fn write(file: &Path, health: Health) -> io::Result<()> {
    let until = Instant::now().saturating_add(VALID_FOR).as_nanos();
    let state = match health {
        Health::Standby => "standby",
        Health::Leading { .. } => "leading",
        _ if health.is_ok() => "well",
        Health::Overdue { .. } => "overdue",
        Health::CannotWin => "refused",
        _ => "wedged",
    };
    atomic_file::replace(file, format!("{until} {state}\n").as_bytes())
}

/// Says whether the candidate that writes this file is healthy.
pub(super) fn probe(file: &Path) -> ExitCode {
    // The limit is for files that are no health files.
    let text = File::open(file).and_then(|file| io::read_to_string(file.take(4_096)));
    match check(text, Instant::now()) {
        Ok(state) => {
            output::line(state);
            ExitCode::SUCCESS
        }
        Err(why) => exit::failure(format!("{}: {why}", file.display())),
    }
}

fn check(text: io::Result<String>, now: Instant) -> Result<String, String> {
    let text = text.map_err(|error| error.to_string())?;
    let fields = text.trim_end().split_once(' ');
    let fields = fields.and_then(|(until, state)| Some((Instant::from_nanos(until.parse().ok()?), state)));
    let Some((until, state)) = fields else {
        return Err("this is not a health file; give the path of --health-file".to_owned());
    };
    if now >= until {
        return Err(format!(
            "the candidate has not written it for {:.0?}",
            now.saturating_since(until) + VALID_FOR
        ));
    }
    match state {
        "standby" | "leading" | "well" => Ok(state.to_owned()),
        "refused" => Err("the nodes refuse the login or the settings of the candidate".to_owned()),
        "overdue" => Err("the leadership was lost, and the command has not ended".to_owned()),
        _ => Err("the leadership is not renewed any more".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fresh_and_good_state_is_healthy() {
        let at = |nanos| Instant::from_nanos(nanos);
        let checked = |text: &str| check(Ok(text.to_owned()), at(100));
        assert_eq!(checked("101 leading\n"), Ok("leading".to_owned()));
        assert_eq!(checked("101 standby\n"), Ok("standby".to_owned()));
        for bad in
            ["100 leading\n", "101 overdue\n", "101 wedged\n", "101 refused\n", "", "leading", "x leading"]
        {
            assert!(checked(bad).is_err(), "{bad:?}");
        }
        assert!(check(Err(io::ErrorKind::NotFound.into()), at(0)).is_err());
    }
}
