//! The results of requests when members hang, or too few are left.

use redlock::node::NodeErrorKind;

use super::*;

#[test]
#[ignore = "second tier: needs real time, because a stall starts an election"]
fn hung_member_is_skipped_and_lost_quorum_is_reported() {
    let ensemble = EtcdEnsemble::start(3).unwrap();
    let leader = ensemble.leader().unwrap();
    let [follower, leader, third] = [leader + 1, leader, leader + 2].map(|index| ensemble.member(index % 3));
    let addresses = [follower, leader, third].map(|member| member.address());
    let addresses = addresses.each_ref().map(String::as_str);

    // The members of an ensemble are one store, and cannot form a quorum.
    let urls = addresses.map(|address| format!("etcd://{address}"));
    let error = block_on(patient().nodes(urls).build()).unwrap_err().to_string();
    assert!(error.contains("the same server"), "{error}");

    let node = asking_at(&addresses);
    let token = counter(fenced(&node, "held", 1, 0, 1));
    follower.pause().unwrap();
    for node in [&node, &asking_at(&addresses)] {
        lock_once(node, "while it hangs", 1);
    }
    let findings = block_on(Arc::clone(&node).examine()).unwrap().findings;
    let said = findings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    assert!(said.contains(&format!("its member {} does not answer", addresses[0])), "{said}");
    assert!(said.contains("it has 3 members, of which 1 may fail"), "{said}");
    follower.resume().unwrap();

    let fails_as = |kinds: &[NodeErrorKind]| {
        acquire(&node, "free", 1, 60_000).is_err_and(|error| kinds.contains(&error.kind))
    };
    [leader, third].iter().for_each(|member| member.kill());
    eventually("too few can grant nothing", || fails_as(&[NodeErrorKind::NotReady, NodeErrorKind::Timeout]));
    follower.kill();
    eventually("it is unreachable", || fails_as(&[NodeErrorKind::Unreachable]));

    // All come back: locks and counters are as they were.
    std::thread::scope(|scope| {
        ensemble.iter().for_each(|member| drop(scope.spawn(|| member.restart().unwrap())));
    });
    eventually("the holder extends after all", || is_granted(&extend(&node, "held", 1, 60_000)));
    refusal(acquire(&asking_at(&addresses), "held", 2, 60_000), RefusalReason::Held);
    eventually("it is released", || release(&node, "held", 1).is_ok());
    eventually("the next one has a greater token", || {
        fenced(&node, "held", 3, 0, 1).is_ok_and(|reply| counter(Ok(reply)) > token)
    });
}
