//! Observers of an election stay out of the queue of its candidates.

use redlock::{Election, Observation};
use redlock_testkit::support::patient;

use super::*;

/// The requests that a server has received, and the number of its latest write.
fn requests_and_writes(server: &ZooKeeperEnsemble) -> (u64, u64) {
    let report = server.member(0).word("srvr").unwrap();
    let value = |label| report.lines().find_map(|line| line.strip_prefix(label)).unwrap();

    (value("Received: ").parse().unwrap(), u64::from_str_radix(value("Zxid: 0x"), 16).unwrap())
}

fn election(server: &ZooKeeperEnsemble) -> Election {
    // With this TTL, the leader seldom writes.
    let builder = patient().zookeeper(config(server, "redlock")).ttl(SESSION / 2);
    block_on(builder.start_without_quorum().build()).unwrap().election("chief").poll_interval(millis(5))
}

#[test]
fn observer_only_reads_and_sees_the_leader_resign() {
    let server = ZooKeeperEnsemble::start(1).unwrap();
    let election = election(&server);
    let mut leadership = block_on(election.campaign()).unwrap();
    let mut observer = election.observe().unwrap();
    assert!(matches!(block_on(observer.next()), Observation::Leader(_)));
    let (requests_before, writes_before) = requests_and_writes(&server);

    let change = thread::spawn(move || block_on(observer.next()));
    eventually("the observer has polled often", || requests_and_writes(&server).0 > requests_before + 300);
    let (_, writes_after) = requests_and_writes(&server);
    block_on(leadership.resign()).unwrap();

    // A place in the queue would cost two writes for about ten requests.
    let writes = writes_after - writes_before;
    assert!(writes < 15, "{writes} writes");
    assert!(matches!(change.join().unwrap(), Observation::NoLeader));
}
