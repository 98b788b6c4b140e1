//! Opens the directory and reserves fencing counters. Both may wait for a disk, and so run on
//! another thread.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use rustix::io::Errno;
use tokio::sync::oneshot;

use super::LEAD;
use super::carry::carried;
use super::directory::{Access, Clocks, OpenDirectory};
use super::failure::{Result, cannot};
use super::machine::Machine;
use super::root::Root;
use crate::backend::fault::Fault;
use crate::backend::marker::incarnation_of;
use crate::backend::marker::quarantine::Quarantine;
use crate::env::{Env, lock};
use crate::node::{Cause, Incarnation, NodeErrorKind};

/// A directory that is opened when it is needed.
#[derive(Debug)]
pub(super) struct LazyDirectory {
    root: Root,
    machine: Option<Machine>,
    env: Arc<dyn Env>,
    /// `None` without the restart guard.
    pub(super) quarantine: Option<Quarantine>,
    /// Whether the directory has been opened before. If so, opening it again means that the old one
    /// was lost.
    was_open: AtomicBool,
    place: Mutex<Option<Arc<OpenDirectory>>>,
    /// Only one task at a time opens the directory or reserves counters.
    work: Arc<tokio::sync::Mutex<()>>,
}

impl LazyDirectory {
    pub(super) fn new(
        root: Root,
        machine: Option<Machine>,
        quarantine: Option<Quarantine>,
        env: Arc<dyn Env>,
    ) -> Self {
        Self {
            root,
            machine,
            env,
            quarantine,
            was_open: AtomicBool::new(false),
            place: Mutex::default(),
            work: Arc::default(),
        }
    }

    /// Returns the open directory, unless it has been removed, replaced or moved. Other processes
    /// would not find our locks in such a directory.
    fn opened(&self) -> Option<Arc<OpenDirectory>> {
        let mut current = lock(&self.place);
        current.take_if(|directory| !directory.is_in_place());
        current.clone()
    }

    /// Returns the directory, opening it if necessary. Concurrent callers wait for a single attempt
    /// to open it. If that fails, the next caller tries again.
    pub(super) async fn directory(self: &Arc<Self>) -> Result<Arc<OpenDirectory>> {
        self.open_for(Access::Write).await?.ok_or_else(|| cannot("use", &self.root.path)(Errno::NOENT))
    }

    /// Like `directory`, but for a query. A read-only node does not set the directory up, and gets
    /// `None` if it is unused.
    pub(super) async fn for_query(self: &Arc<Self>) -> Result<Option<Arc<OpenDirectory>>> {
        let access = if self.root.may_be_created { Access::Write } else { Access::Read };
        self.open_for(access).await
    }

    /// Whether this node is read-only and its directory is missing or unused, which means that
    /// there are no locks.
    pub(super) async fn is_unused(self: &Arc<Self>) -> Result<bool> {
        if self.root.may_be_created {
            return Ok(false);
        }

        if matches!(self.root.path.try_exists(), Ok(false)) {
            return Ok(true);
        }

        Ok(self.for_query().await?.is_none())
    }

    /// Identifies the directory that was opened last.
    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        lock(&self.place).as_ref().map(|directory| incarnation_of(&directory.instance))
    }

    pub(super) fn root(&self) -> &Root {
        &self.root
    }

    async fn open_for(self: &Arc<Self>, access: Access) -> Result<Option<Arc<OpenDirectory>>> {
        if let Some(directory) = self.opened() {
            return Ok(Some(directory));
        }
        let opening = Arc::clone(self);
        carried(&*self.env, async move { opening.open(access).await }).await.unwrap_or_else(|| Err(ended()))
    }

    async fn open(&self, access: Access) -> Result<Option<Arc<OpenDirectory>>> {
        // Another task may open the directory while this one waits.
        let _work = self.work.lock().await;
        if let Some(directory) = self.opened() {
            return Ok(Some(directory));
        }

        let root = self.root.clone();
        let machine = self.machine.clone();
        let clocks = Clocks::read(&*self.env);
        let opened = self
            .run(move || OpenDirectory::open(&root, machine.as_ref(), clocks, access))
            .await
            .map_err(of_directory)?;

        if opened.is_some() {
            let is_replacement = self.was_open.swap(true, Ordering::Relaxed);
            if is_replacement && let Some(quarantine) = &self.quarantine {
                quarantine.begin();
            }
        }

        let directory = opened.map(Arc::new);
        lock(&self.place).clone_from(&directory);
        Ok(directory)
    }

    /// Completes when counter values up to `counter` are reserved.
    pub(super) async fn reserve(&self, directory: &Arc<OpenDirectory>, counter: u64) -> Result<()> {
        let _work = self.work.lock().await;
        if counter <= directory.mark() {
            return Ok(());
        }
        let directory = Arc::clone(directory);
        let clocks = Clocks::read(&*self.env);
        self.run(move || directory.reserve(counter, clocks)).await
    }

    /// Reserves more counters in the background before the present ones are used up.
    pub(super) fn reserve_ahead(&self, directory: &Arc<OpenDirectory>, wall: u64) {
        let is_reader = !self.root.may_be_created;
        if is_reader || wall.saturating_add(LEAD / 4) < directory.mark() {
            return;
        }

        // A task that holds this mutex is already opening the directory or reserving.
        let Ok(work) = Arc::clone(&self.work).try_lock_owned() else { return };

        let directory = Arc::clone(directory);
        let clocks = Clocks::read(&*self.env);
        self.env.spawn_blocking(Box::new(move || {
            // A later request reports the error if it needs more counters.
            let _ = directory.reserve(wall, clocks);
            drop(work);
        }));
    }

    /// Runs blocking work on another thread.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (done, outcome) = oneshot::channel();
        self.env.spawn_blocking(Box::new(move || {
            // The caller may have gone.
            let _ = done.send(work());
        }));
        outcome.await.unwrap_or_else(|_| Err(ended()))
    }
}

/// Keeps the advice for an unreachable server from being given for a directory.
fn of_directory(failure: Fault) -> Fault {
    if failure.kind != NodeErrorKind::Unreachable {
        return failure;
    }
    failure.with_cause(Cause::Directory)
}

/// The error for work that cannot run because the node's threads have ended.
pub(super) fn ended() -> Fault {
    Fault::not_applied(NodeErrorKind::Unreachable, "the threads of this node have ended")
}
