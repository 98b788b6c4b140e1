//! Takes the service through a deploy. The test is its mail server, and so has a record of its own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use redlock_testkit::support::{LIMIT, eventually};
use rustix::process::Signal;

use super::{Stage, begin_transfer};
use crate::client;

/// This outlasts the second after which a leader is cancelled if it is not in a step.
const BEYOND_GRACE: Duration = Duration::from_millis(1500);

/// Each mail stays in flight until the test confirms it.
struct MailServer {
    address: String,
    arrivals: mpsc::Receiver<(String, TcpStream)>,
    record: Vec<String>,
}

impl MailServer {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (report, arrivals) = mpsc::channel();
        thread::spawn(move || {
            for sender in listener.incoming().map(Result::unwrap) {
                let text = BufReader::new(&sender).lines().next().unwrap().unwrap();
                let _ = report.send((text, sender));
            }
        });
        Self { address, arrivals, record: Vec::new() }
    }

    /// Records the next mail, and returns the connection that waits for its confirmation.
    fn receive(&mut self, limit: Duration) -> Option<TcpStream> {
        let (text, sender) = self.arrivals.recv_timeout(limit).ok()?;
        self.record.push(text);
        Some(sender)
    }
}

fn confirm(mut sender: TcpStream) {
    sender.write_all(b"ok\n").unwrap();
}

#[test]
fn deploy_repeats_splits_and_skips_nothing() {
    let mut mails = MailServer::start();
    let stage = Stage { mail_server: Some(mails.address.clone()), ..Stage::new() };
    let locks = client(&stage.nodes.urls()).build_blocking().unwrap();

    // The old instance is in the middle of a welcome, the report and a transfer.
    let mut in_flight = Vec::new();
    let (network, old, caller) = begin_transfer(&stage, || {
        in_flight.extend([(); 2].map(|()| mails.receive(LIMIT).unwrap()));
    });
    let new = stage.start_instance();
    new.open(3, 0);

    old.process.signal(Signal::TERM);
    eventually("the old instance stops listening", || TcpStream::connect(&old.address).is_err());
    network.proxy(0, 0).mend();
    let reply = std::io::read_to_string(caller).unwrap();
    assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
    assert!(mails.receive(BEYOND_GRACE).is_none(), "work in flight was taken over: {:?}", mails.record);

    in_flight.into_iter().for_each(confirm);
    let output = old.process.finish().exits(0).stdout;
    assert!(output.contains("locks that others must wait for: 0"), "{output}");

    // The new instance welcomes the other customers, and can lock the same accounts.
    for _ in 2..=3 {
        confirm(mails.receive(LIMIT).unwrap());
    }
    assert_eq!(new.transfer(2, 3, 30).0, 200);
    assert_eq!([1, 2, 3].map(|account| new.balance(account)), [0, 70, 30]);
    assert!(locks.period("report").unwrap().is_some(), "the report is still due");

    new.stop();
    assert!(mails.receive(Duration::ZERO).is_none(), "{:?}", mails.record);
    mails.record.sort();
    assert_eq!(
        mails.record,
        ["daily report: 0 customers", "welcome, customer 1", "welcome, customer 2", "welcome, customer 3"]
    );
}
