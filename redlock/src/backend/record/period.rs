//! Helpers for the stores that keep period records as text.

use crate::backend::fault::Fault;
use crate::env::Env;
use crate::node::{NodeErrorKind, PeriodRecord};

/// Parses the record stored at `key`. A damaged record is an error, so that it never makes a job
/// look due.
pub(crate) fn parse(key: impl AsRef<[u8]>, stored: &[u8]) -> Result<PeriodRecord, Fault> {
    PeriodRecord::parse(stored).ok_or_else(|| {
        let key = String::from_utf8_lossy(key.as_ref());
        Fault::not_applied(NodeErrorKind::WrongType, format!("{key} is not a valid period record; delete it"))
    })
}

/// Picks a few random records to check for removal. Stores without expiry do this whenever they add
/// a record, which keeps obsolete records to at most about a quarter of the total.
pub(crate) fn sweep_sample<T>(env: &dyn Env, mut all: Vec<T>) -> Vec<T> {
    const SAMPLE_SIZE: usize = 4;

    let size = SAMPLE_SIZE.min(all.len());
    let mut sample = Vec::with_capacity(size);
    for _ in 0..size {
        let index = env.jitter() % all.len() as u64;
        sample.push(all.swap_remove(index as usize));
    }

    sample
}
