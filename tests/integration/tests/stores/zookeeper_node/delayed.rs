//! Clients whose transactions a test can hold back.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use redlock_testkit::armed::{ArmedFault, ArmedFaults};
use redlock_testkit::moved_env::MovedEnv;
use redlock_testkit::support::{LIMIT, fake_server};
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
    held: Receiver<Sender<()>>,
    _faults: ArmedFaults,
}

impl Delayed {
    pub(super) fn connect(ensemble: &ZooKeeperEnsemble, operation: u8) -> Self {
        Self::at(ensemble, operation, COUNTER)
    }

    /// The same for another path.
    pub(super) fn at(ensemble: &ZooKeeperEnsemble, operation: u8, path: &'static str) -> Self {
        let server = ensemble.addresses().remove(0);
        let (report, held) = mpsc::channel();
        let faults = ArmedFaults::default();
        let fault = faults.arm(format!("a delay of operation {operation} on {path}"));
        let address = fake_server(move |client| {
            let _ = TcpStream::connect(server)
                .map(|server| forward(client, server, operation, path, &report, &fault));
        });

        let env = MovedEnv::new();
        let config = config_at(&[address.to_string()], "app").connect_timeout(LIMIT);
        let node = ZooKeeperNode::start(config, env.clone(), Protections::default()).unwrap();
        eventually("the node is connected", || {
            block_on(Arc::clone(&node).probe()).is_ok() && admit(&node).is_ok()
        });
        Self { node, env, held, _faults: faults }
    }

    /// Runs a request, and `rival` before its first such transaction.
    pub(super) fn overtaken<T: Send>(
        self,
        request: impl FnOnce(&Arc<ZooKeeperNode>) -> T + Send,
        rival: impl FnOnce(),
    ) -> T {
        let node = Arc::clone(&self.node);
        thread::scope(|scope| {
            let running = scope.spawn(|| request(&node));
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
                count += self.held.try_iter().map(|_barrier| disturb()).count();
                work.is_finished()
            });
            assert!(count > 0);
            work.join().unwrap()
        })
    }

    /// Waits for the first such transaction. It goes on when the result is dropped, and later ones
    /// pass.
    pub(super) fn barrier(self) -> Sender<()> {
        self.held.recv_timeout(LIMIT).unwrap()
    }
}

fn forward(
    mut client: TcpStream,
    mut server: TcpStream,
    operation: u8,
    path: &str,
    report: &Sender<Sender<()>>,
    fault: &ArmedFault,
) -> io::Result<()> {
    let mut replies = server.try_clone()?;
    let mut to_client = client.try_clone()?;
    thread::spawn(move || io::copy(&mut replies, &mut to_client).and(to_client.shutdown(Shutdown::Both)));
    // An operation has a type, a flag, the error -1 and a path.
    let header = [0, 0, 0, operation, 0, 255, 255, 255, 255, 0, 0, 0, u8::try_from(path.len()).unwrap()];
    let wanted = [&header, path.as_bytes()].concat();
    loop {
        let mut length = [0; 4];
        client.read_exact(&mut length)?;
        let is_four_letter_word = length[0] != 0;
        let mut body = vec![0; if is_four_letter_word { 0 } else { u32::from_be_bytes(length) as usize }];
        client.read_exact(&mut body)?;
        if body.windows(wanted.len()).any(|window| window == wanted) {
            fault.fire();
            let (barrier, dropped) = mpsc::channel();
            drop(report.send(barrier));
            let _ = dropped.recv();
        }
        server.write_all(&[&length[..], &body].concat())?;
    }
}
