//! Lets many observers of one name share their queries, so that the nodes' load does not grow with
//! their number.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::watch;

use crate::env::lock;
use crate::{Instant, LockName, LockView};

/// The maximum number of observers of one name that query the nodes themselves. Further observers
/// follow a shared feed.
const MAX_INDEPENDENT: usize = 8;

/// The result of the latest query, with its start time.
pub(super) type Latest = Option<(Instant, Arc<LockView>)>;

/// The feeds by name and poll interval.
#[derive(Debug, Default)]
pub(crate) struct Feeds(Mutex<HashMap<(LockName, Duration), Weak<Feed>>>);

/// The query results that the observers of one name share. Each observer holds a reference to the
/// feed, and the channel closes when the last one is dropped.
#[derive(Debug, Default)]
pub(super) struct Feed(OnceLock<watch::Receiver<Latest>>);

impl Feeds {
    /// Registers an observer, and returns its feed. The flag is `true` if the observer must follow
    /// the feed instead of querying the nodes itself.
    pub(super) fn join(&self, name: &LockName, interval: Duration) -> (Arc<Feed>, bool) {
        let mut feeds = lock(&self.0);

        // Remove unused feeds only occasionally, because doing so on every call would be slow with
        // many names.
        if feeds.len().is_power_of_two() {
            feeds.retain(|_, feed| feed.strong_count() > 0);
        }

        let known = feeds.entry((name.clone(), interval)).or_default();
        let feed = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&feed);

        // Each observer holds one strong reference.
        let is_surplus = known.strong_count() > MAX_INDEPENDENT;
        (feed, is_surplus)
    }
}

impl Feed {
    /// Subscribes to the feed. The first call passes the sender to `start`, which must keep sending
    /// results until the channel closes.
    pub(super) fn subscribe(&self, start: impl FnOnce(watch::Sender<Latest>)) -> watch::Receiver<Latest> {
        let receiver = self.0.get_or_init(|| {
            let (sender, receiver) = watch::channel(None);
            start(sender);
            receiver
        });

        receiver.clone()
    }
}
