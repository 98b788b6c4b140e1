//! Uses inotify(7) to notify waiters when any process changes the file of their lock.

use std::collections::HashMap;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Mutex};

use rustix::fs::inotify::{self, CreateFlags, Reader, WatchFlags};
use rustix::io::Errno;
use tokio::io::unix::AsyncFd;

use crate::backend::connection::task::Task;
use crate::backend::watchers::Watchers;
use crate::env::{Env, lock};
use crate::id::LockName;

/// Watches the files of the locks that have waiters.
#[derive(Debug)]
pub(super) struct Notifier {
    watches: Arc<Watches>,
    _task: Task,
}

#[derive(Debug)]
struct Watches {
    inotify: OwnedFd,
    /// Maps each watch descriptor to its lock's name and its number of waiters.
    watched: Mutex<HashMap<i32, (LockName, usize)>>,
    watchers: Arc<Watchers<LockName, ()>>,
}

impl Notifier {
    pub(super) fn start(env: &Arc<dyn Env>, watchers: &Arc<Watchers<LockName, ()>>) -> io::Result<Self> {
        let inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC)?;
        let ours = inotify.try_clone()?;
        let watchers = Arc::clone(watchers);
        let watches = Arc::new(Watches { inotify: ours, watched: Mutex::default(), watchers });
        let listener = Arc::clone(&watches);
        let task = Task::start(&**env, async move { listener.listen(inotify).await });
        Ok(Self { watches, _task: task })
    }

    /// Starts notifying the watchers of `name` about changes to the file. Returns `None` if the
    /// file does not exist.
    pub(super) fn watch(&self, name: &LockName, path: &Path) -> io::Result<Option<Ticket>> {
        let changes =
            WatchFlags::MODIFY | WatchFlags::ATTRIB | WatchFlags::DELETE_SELF | WatchFlags::DONT_FOLLOW;

        // The table is locked first, since events may come as soon as the watch exists.
        let mut watched = lock(&self.watches.watched);
        let number = match inotify::add_watch(&self.watches.inotify, path, changes) {
            Err(Errno::NOENT) => return Ok(None),
            number => number?,
        };

        // The kernel returns the same number for all watches of one file.
        let (_, waiters) = watched.entry(number).or_insert_with(|| (name.clone(), 0));
        *waiters += 1;
        Ok(Some(Ticket { watches: Arc::clone(&self.watches), number }))
    }
}

impl Watches {
    async fn listen(&self, inotify: OwnedFd) {
        #[allow(
            deprecated,
            reason = "its successor is unsafe, for the sake of types that are not as well-behaved as OwnedFd"
        )]
        let registered = AsyncFd::new(inotify);
        let Ok(inotify) = registered else {
            // Waiters also poll, so they do not depend on notifications.
            return;
        };
        while let Ok(mut ready) = inotify.readable().await {
            let _ = ready.try_io(|fd| self.dispatch_events(fd.get_ref()));
        }
    }

    /// Reads all pending events and notifies their watchers.
    fn dispatch_events(&self, inotify: &OwnedFd) -> io::Result<()> {
        let mut buffer = [MaybeUninit::uninit(); 4_096];
        let mut events = Reader::new(inotify, &mut buffer);
        loop {
            let number = events.next()?.wd();
            let name = lock(&self.watched).get(&number).map(|(name, _)| name.clone());
            match name {
                Some(name) => self.watchers.notify(&name, ()),
                // The queue of events has overflowed, so all waiters are notified.
                None if number < 0 => {
                    let names: Vec<_> = lock(&self.watched).values().map(|(name, _)| name.clone()).collect();
                    for name in &names {
                        self.watchers.notify(name, ());
                    }
                }
                None => {}
            }
        }
    }
}

/// A waiter's subscription to the changes of a file.
#[derive(Debug)]
pub(super) struct Ticket {
    watches: Arc<Watches>,
    number: i32,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut watched = lock(&self.watches.watched);
        let Some((_, waiters)) = watched.get_mut(&self.number) else { return };
        *waiters -= 1;
        if *waiters == 0 {
            watched.remove(&self.number);
            // Ignore errors. If the file was deleted, the kernel has already removed the watch.
            let _ = inotify::remove_watch(&self.watches.inotify, self.number);
        }
    }
}
