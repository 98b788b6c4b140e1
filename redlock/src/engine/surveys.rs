//! Inspects the slots of a lock for acquisitions, with a bounded load on the nodes.
//!
//! A key has one survey at a time. All callers that arrive meanwhile share the next one, so no result is older
//! than its request. Surveys run in the background, where no blocked caller holds up the others.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{Semaphore, oneshot};

use crate::engine::driver::Driver;
use crate::engine::look::{Holding, LockView, look};
use crate::engine::queue::QueueKey;
use crate::env::lock;
use crate::id::{LockName, slot};

/// A survey that has met more readers on a node is followed by a pause. Comparing them keeps the I/O thread busy.
const FEW_READERS: usize = 8;

/// The view of one slot, which all callers of a survey share.
#[derive(Debug)]
pub(crate) struct SlotView {
    pub(crate) view: LockView,
    holder: OnceLock<Option<Holding>>,
}

impl SlotView {
    /// As [`LockView::holder`], computed once. With many readers that costs far more than a round.
    pub(crate) fn holder(&self) -> Option<Holding> {
        self.holder.get_or_init(|| self.view.holder()).clone()
    }

    fn has_many_readers(&self) -> bool {
        self.view.replies().any(|reply| reply.readers.len() > FEW_READERS)
    }
}

#[derive(Debug)]
pub(crate) struct Surveys {
    driver: Arc<Driver>,
    /// The callers of the next survey. A key is present while its task runs.
    callers: Mutex<BTreeMap<QueueKey, Vec<Caller>>>,
    in_flight: Semaphore,
}

#[derive(Debug)]
struct Caller {
    timeout: Duration,
    reply: oneshot::Sender<Arc<[SlotView]>>,
}

impl Surveys {
    /// Inspects at most `max_names` at a time, which must cover the slots of any key. A renewal waits behind these.
    pub(crate) fn new(driver: &Arc<Driver>, max_names: u32) -> Arc<Self> {
        let in_flight = Semaphore::new(max_names as usize);
        Arc::new(Self { driver: Arc::clone(driver), callers: Mutex::default(), in_flight })
    }

    fn callers(&self) -> MutexGuard<'_, BTreeMap<QueueKey, Vec<Caller>>> {
        lock(&self.callers)
    }

    /// Returns a view of each of `names`, which are the slots of `key`.
    pub(crate) fn request(
        self: &Arc<Self>,
        key: &QueueKey,
        names: &[LockName],
        timeout: Duration,
    ) -> impl Future<Output = Arc<[SlotView]>> + use<> {
        let (reply, views) = oneshot::channel();
        let mut callers = self.callers();
        let entry = callers.entry(key.clone());
        let is_idle = matches!(entry, Entry::Vacant(_));
        entry.or_default().push(Caller { timeout, reply });
        drop(callers);
        if is_idle {
            self.driver.env.spawn(Box::pin(Arc::clone(self).serve(key.clone(), names.to_vec())));
        }
        async move { views.await.unwrap_or_default() }
    }

    async fn serve(self: Arc<Self>, key: QueueKey, names: Vec<LockName>) {
        loop {
            let permits = self.in_flight.acquire_many(u32::try_from(names.len()).unwrap_or(slot::MOST)).await;
            let Some(mut callers) = self.take_callers(&key) else { return };
            callers.retain(|caller| !caller.reply.is_closed());
            let Some(timeout) = callers.iter().map(|caller| caller.timeout).min() else { continue };
            let looks = names.iter().map(|name| look(&self.driver, name.clone(), timeout));
            let env = &self.driver.env;
            let began = env.now();
            let views = join_all(looks).await.into_iter();
            let views: Arc<[SlotView]> =
                views.map(|view| SlotView { view, holder: OnceLock::new() }).collect();
            drop(permits);
            for caller in callers {
                let _ = caller.reply.send(Arc::clone(&views));
            }
            if views.iter().any(SlotView::has_many_readers) {
                let pause = env.now().saturating_since(began).saturating_mul(8).min(timeout / 2);
                env.sleep_until(env.now().saturating_add(pause)).await;
            }
        }
    }

    /// Takes the callers of the next survey. Removes the key if there are none.
    fn take_callers(&self, key: &QueueKey) -> Option<Vec<Caller>> {
        let mut all = self.callers();
        let callers = all.remove(key).filter(|callers| !callers.is_empty())?;
        all.insert(key.clone(), Vec::new());
        Some(callers)
    }
}
