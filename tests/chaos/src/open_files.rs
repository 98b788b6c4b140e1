//! Advice for a run that has reached its limit of open files.

use std::error::Error;
use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// Adds the advice if the error has this cause. Most errors keep only the text of their cause.
pub(crate) fn add_advice(error: Box<dyn Error>) -> Box<dyn Error> {
    let message = error.to_string();
    if !message.contains(&io::Error::from(Errno::MFILE).to_string()) {
        return error;
    }
    let Some(limit) = getrlimit(Resource::Nofile).current else { return error };

    format!(
        "{message}; the limit of {limit} open files is too low for this run. Raise it with \
         `ulimit -n`, or with `docker run --ulimit nofile=N` for a container"
    )
    .into()
}
