//! The methods of [`LockGroups`] that take no lock: they show the groups, or pass a call on to
//! them.

use std::fmt;
use std::time::Duration;

use super::{Group, LockGroups};
use crate::api::locks::{Locks, ShutdownReport};
use crate::compact::join_all;

impl LockGroups {
    /// The group that a name belongs to. During a [change](LockGroups::changing), this is the group
    /// that it will belong to afterwards.
    pub fn group_of(&self, name: impl AsRef<[u8]>) -> &str {
        &self.owners(name.as_ref()).0.name
    }

    /// The group that a name leaves in this [change](LockGroups::changing); `None` if the name does
    /// not move.
    pub fn leaves(&self, name: impl AsRef<[u8]>) -> Option<&str> {
        Some(&self.owners(name.as_ref()).1?.name)
    }

    /// All groups with their names, sorted by name. During a [change](LockGroups::changing): the
    /// old and the new ones.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &Locks)> {
        self.all().map(|group| (&*group.name, &group.locks))
    }

    /// As [`Locks::shutdown`], for all groups at once. A running step may take locks in any of
    /// them. The report contains the totals.
    pub async fn shutdown(&self, timeout: Duration) -> ShutdownReport {
        let clients: Vec<_> = self.all().map(|group| &*group.locks.client).collect();
        let reports = join_all(self.all().map(|group| group.locks.shut_down_with(&clients, timeout))).await;

        ShutdownReport {
            open_guards: reports.iter().map(|report| report.open_guards).sum(),
            unsettled: reports.iter().map(|report| report.unsettled).sum(),
            unprotected_work: reports.iter().map(|report| report.unprotected_work).sum(),
            interrupted: reports.iter().map(|report| report.interrupted).sum(),
            stray_keys: reports.iter().map(|report| report.stray_keys).sum(),
        }
    }

    /// The same groups with a blocking API, for code without an async runtime.
    pub fn blocking(&self) -> crate::api::blocking::LockGroups {
        crate::api::blocking::LockGroups::new(self.clone())
    }
}

impl fmt::Debug for LockGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |groups: &[Group]| groups.iter().map(|group| group.name.clone()).collect::<Vec<_>>();
        let mut debug = f.debug_struct("LockGroups");
        debug.field("groups", &names(&self.current));
        if let Some(old) = &self.old {
            debug.field("old", &names(old));
        }
        debug.finish()
    }
}
