//! Lets many observers of one name share their queries, so that the nodes' load does not grow with their number.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::watch;

use crate::env::lock;
use crate::{Instant, LockName, LockView};

/// The observers of one name that query the nodes themselves.
const MAX_INDEPENDENT: usize = 8;

/// The result of the latest query, with its start time.
pub(super) type Latest = Option<(Instant, Arc<LockView>)>;

/// The feeds by name and poll interval.
#[derive(Debug, Default)]
pub(crate) struct Feeds(Mutex<HashMap<(LockName, Duration), Weak<Feed>>>);

/// Each observer holds its feed. The channel closes when the last one is dropped.
#[derive(Debug, Default)]
pub(super) struct Feed(OnceLock<watch::Receiver<Latest>>);

impl Feeds {
    /// Counts an observer. Also returns whether it must follow the feed.
    pub(super) fn join(&self, name: &LockName, interval: Duration) -> (Arc<Feed>, bool) {
        let mut feeds = lock(&self.0);

        // A clean-up at each call would be slow with many names.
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
    /// The first call passes the sender to `start`, which must send results until the channel closes.
    pub(super) fn subscribe(&self, start: impl FnOnce(watch::Sender<Latest>)) -> watch::Receiver<Latest> {
        let receiver = self.0.get_or_init(|| {
            let (sender, receiver) = watch::channel(None);
            start(sender);
            receiver
        });

        receiver.clone()
    }
}
