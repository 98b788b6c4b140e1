//! Detects two valid guards of one name. All guards are in this process, so no clocks are compared.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

type IsValid = Box<dyn Fn() -> bool + Send>;

#[derive(Default)]
pub(crate) struct Holders(Mutex<HashMap<String, Vec<IsValid>>>);

impl Holders {
    /// Records a new guard, and returns whether it overlaps with an earlier one.
    pub(crate) fn add(&self, name: &str, is_valid: impl Fn() -> bool + Send + 'static) -> bool {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_valid() {
            return false;
        }

        // A guard never becomes valid again. So one that is valid now was also valid during the
        // check above.
        let guards = names.entry(name.to_owned()).or_default();
        guards.retain(|is_valid| is_valid());
        guards.push(Box::new(is_valid));
        guards.len() > 1
    }
}
