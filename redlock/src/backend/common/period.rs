//! Helpers for the stores that keep period records as text.

use super::failure::Failure;
use crate::env::Env;
use crate::node::{NodeErrorKind, PeriodRecord};

/// Parses the value of `key`. A damaged record never counts as "due".
pub(crate) fn parse(key: impl AsRef<[u8]>, stored: &[u8]) -> Result<PeriodRecord, Failure> {
    PeriodRecord::parse(stored).ok_or_else(|| {
        let key = String::from_utf8_lossy(key.as_ref());
        Failure::new(NodeErrorKind::WrongType, format!("{key} is not a valid period record; delete it"))
    })
}

/// Picks the records that a store without expiry checks whenever it adds one. At most about a quarter of all
/// records is then obsolete.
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
