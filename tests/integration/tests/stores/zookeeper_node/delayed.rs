//! Clients whose transactions a test can hold back.

use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, Sender};

use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::LIMIT;
use zookeeper_client::Client;

use super::*;

pub(super) const COUNTER: &str = "/app/job";
pub(super) const CHECK: u8 = 13;
pub(super) const DELETE: u8 = 2;
pub(super) const SET_DATA: u8 = 5;

pub(super) fn client(url: &str, prefix: &str) -> Arc<ZooKeeperNode> {
    let config = ZooKeeperConfig::from_url(url).unwrap().prefix(prefix).touch_delay(TOUCH_DELAY);
    connected(config.session_timeout(Duration::from_secs(60)).connect_timeout(LIMIT))
}

pub(super) fn plain_client(ensemble: &ZooKeeperEnsemble) -> (tokio::runtime::Runtime, Client) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client =
        runtime.block_on(Client::connector().with_session_timeout(LIMIT).connect(&ensemble.addresses()[0]));
    (runtime, client.unwrap())
}

/// A client behind a proxy that holds back each transaction with one operation on [`COUNTER`].
pub(super) struct Delayed {
    pub(super) node: Arc<ZooKeeperNode>,
    pub(super) env: Arc<MovedEnv>,
    /// A barrier for each transaction that is held back. `None` lets them pass.
    held: Mutex<Option<Receiver<Sender<()>>>>,
    _network: Network,
}

impl Delayed {
    pub(super) fn connect(ensemble: &ZooKeeperEnsemble, operation: u8) -> Self {
        Self::at(ensemble, operation, COUNTER)
    }

    /// The same for another path.
    pub(super) fn at(ensemble: &ZooKeeperEnsemble, operation: u8, path: &str) -> Self {
        // An operation has a type, a flag, the error -1 and a path.
        let header = [0, 0, 0, operation, 0, 255, 255, 255, 255, 0, 0, 0, u8::try_from(path.len()).unwrap()];
        let wanted = [&header, path.as_bytes()].concat();

        let network = gateways(&[ensemble]);
        let (report, held) = mpsc::channel();
        network.proxy(0, 0).inject(move |request| {
            if request.windows(wanted.len()).any(|window| window == wanted) {
                // This stops the whole proxy, which has no other client.
                let (barrier, dropped) = mpsc::channel();
                drop(report.send(barrier));
                dropped.recv().unwrap_or_default();
            }
            None
        });

        let env = MovedEnv::new();
        let config = config_at(&network.reached_at(0), "app").connect_timeout(LIMIT);
        let node = ZooKeeperNode::start(config, env.clone(), Protections::default()).unwrap();
        eventually("the node is connected", || {
            block_on(Arc::clone(&node).probe()).is_ok() && admit(&node).is_ok()
        });
        Self { node, env, held: Mutex::new(Some(held)), _network: network }
    }

    /// Runs a request, and `rival` before its first such transaction.
    pub(super) fn overtaken<T: Send>(
        &self,
        request: impl FnOnce(&Arc<ZooKeeperNode>) -> T + Send,
        rival: impl FnOnce(),
    ) -> T {
        thread::scope(|scope| {
            let running = scope.spawn(|| request(&self.node));
            let barrier = self.barrier();
            rival();
            drop(barrier);
            running.join().unwrap()
        })
    }

    /// Runs `work`, and calls `disturb` before each such transaction. Returns the result of `work`.
    pub(super) fn disturbed<T: Send>(&self, work: impl FnOnce() -> T + Send, mut disturb: impl FnMut()) -> T {
        thread::scope(|scope| {
            let work = scope.spawn(work);
            let mut count = 0;
            eventually("the work has ended", || {
                let held = self.held.lock().unwrap();
                count += held.as_ref().unwrap().try_iter().map(|_barrier| disturb()).count();
                work.is_finished()
            });
            assert!(count > 0);
            work.join().unwrap()
        })
    }

    /// Waits for the first such transaction. It goes on when the result is dropped, and later ones
    /// pass.
    pub(super) fn barrier(&self) -> Sender<()> {
        let held = self.held.lock().unwrap().take().unwrap();
        held.recv_timeout(LIMIT).unwrap()
    }
}
