//! Remembers a fact about each of the last few names, for their next caller. Such a fact only tunes how it waits.

use std::collections::VecDeque;
use std::sync::Mutex;

use crate::env::lock;
use crate::id::LockName;

/// The number of names that are remembered. It is small, because each access searches the list.
const MAX_NAMES: usize = 16;

/// Names with their latest record, oldest first.
#[derive(Debug)]
pub(crate) struct RecentNames<T>(Mutex<VecDeque<(LockName, T)>>);

impl<T> RecentNames<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Replaces the record of this name. A full list forgets its oldest name.
    pub(crate) fn record(&self, name: &LockName, fact: T) {
        let mut names = lock(&self.0);
        names.retain(|(other, _)| other != name);
        if names.len() == MAX_NAMES {
            names.pop_front();
        }
        names.push_back((name.clone(), fact));
    }

    /// Changes the record of this name, if there is one.
    pub(crate) fn update<R>(&self, name: &LockName, change: impl FnOnce(&mut T) -> R) -> Option<R> {
        let mut names = lock(&self.0);
        let (_, fact) = names.iter_mut().find(|(other, _)| other == name)?;
        Some(change(fact))
    }

    pub(crate) fn contains(&self, name: &LockName) -> bool {
        self.update(name, |_| ()).is_some()
    }

    pub(crate) fn get(&self, name: &LockName) -> Option<T>
    where
        T: Copy,
    {
        self.update(name, |fact| *fact)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(index: usize) -> LockName {
        LockName::new(format!("job-{index}")).unwrap()
    }

    #[test]
    fn only_recent_names_are_remembered() {
        let recent = RecentNames::new();
        for index in 0..MAX_NAMES {
            recent.record(&name(index), "old");
        }
        recent.record(&name(0), "new");
        recent.record(&name(MAX_NAMES), "new");

        assert_eq!(recent.get(&name(0)), Some("new"));
        assert_eq!(recent.get(&name(1)), None);
        assert!((2..=MAX_NAMES).all(|index| recent.get(&name(index)).is_some()));
    }
}
