//! Findings about the whole fleet, and about silent nodes.

use std::sync::Arc;

use futures::executor::block_on;
use redlock::backend::memory::MemoryNode;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{Effect, Examination, Node, NodeErrorKind, NodeFuture};
use redlock::preflight::{Finding, Severity};
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::testing::real_env;
use redlock::testing::servers::RedisServer;
use redlock::testing::virtual_env::VirtualEnv;
use redlock::{BuildError, Locks};
use redlock_testkit::support::{NODE_TIMEOUT, patient};

use crate::preflight::{all, build, builder, good_fleet, look_at, none, only, refused, set};

#[test]
fn healthy_servers_pass_strict_mode() {
    let fleet = good_fleet(3);
    let locks = block_on(builder(fleet.admin_urls()).strict(true).build()).unwrap();
    let report = block_on(locks.preflight());
    assert_eq!(report.worst(), Severity::Note, "{report}");
    let same_host = only(&report, Severity::Note, "same-host");
    assert_eq!(same_host.node, None);
    for wanted in ["clock-agrees", "fast-replies"] {
        assert_eq!(all(&report, wanted).len(), 3, "{wanted} in\n{report}");
    }
}

#[test]
fn correlated_or_differing_nodes_are_reported() {
    // One clock has nothing to be compared with.
    let report = look_at(&RedisServer::start().unwrap());
    only(&report, Severity::Warning, "single-server");
    none(&report, "clock-agrees");
    none(&report, "even-count");

    let fleet = good_fleet(4);
    set(fleet.server(3), "maxmemory-policy", "volatile-ttl");
    let mut urls = fleet.admin_urls();
    for url in &mut urls[..2] {
        *url = url.replace("127.0.0.1", "0.0.0.0");
    }
    let report = block_on(build(urls).preflight());
    let even = only(&report, Severity::Warning, "even-count");
    assert!(even.to_string().contains("no more failures than 3"), "{even}");
    let [first, second] = [0, 1].map(|node| fleet.server(node).port());
    let same_host =
        report.of(Severity::Warning).filter(|found| found.code() == "same-host").map(Finding::text);
    let expected =
        format!("0.0.0.0:{first} and 0.0.0.0:{second} run on one machine (0.0.0.0), and fail together");
    assert_eq!(same_host.collect::<Vec<_>>(), [expected]);
    let differ = only(&report, Severity::Note, "policies-differ");
    assert_eq!(differ.node, None);
    assert!(
        differ.to_string().contains(&format!("{} has volatile-ttl", fleet.server(3).address())),
        "{differ}"
    );
}

#[test]
fn report_is_sorted_by_severity_and_gives_advice() {
    let fleet = good_fleet(3);
    let [first, second, third] = [0, 1, 2].map(|index| fleet.server(index));
    let locks = build(fleet.admin_urls());
    set(first, "maxmemory-policy", "volatile-lru");
    set(first, "maxmemory", "100mb");
    set(second, "appendfsync", "everysec");
    set(third, "appendfsync", "everysec");
    set(third, "timeout", "300");

    let report = block_on(locks.preflight());
    assert_eq!(report.worst(), Severity::Error);

    let text = report.to_string();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], "Checked 3 nodes, of which 2 must grant: 1 error, 1 warning");
    assert_eq!(lines[2], format!("error    {}", first.address()));
    assert_eq!(
        lines[3].trim(),
        "evicts locks when its memory is full (maxmemory-policy volatile-lru, maxmemory 100.0 MiB) [eviction]"
    );
    assert!(lines[4].trim().starts_with("-> set maxmemory-policy to noeviction there"), "{}", lines[4]);
    assert!(lines[5].trim().starts_with("-> or accept lost locks"), "{}", lines[5]);
    assert_eq!(lines[7], format!("warning  each of {}, {}", second.address(), third.address()));
    assert!(
        lines.iter().any(|line| line.starts_with("passed ") && line.contains(&second.address())),
        "{text}"
    );
    assert!(lines.iter().all(|line| line.trim_end() == *line && line.chars().count() <= 160), "{text}");
}

#[test]
fn dead_minority_warns_and_dead_majority_fails() {
    let fleet = good_fleet(3);
    let locks = block_on(builder(fleet.admin_urls()).node_timeout(NODE_TIMEOUT).init()).unwrap();
    fleet.server(1).pause().unwrap();
    let report = block_on(locks.preflight());
    let finding = only(&report, Severity::Warning, "unreachable");
    assert_eq!(finding.node.as_deref(), Some(&*fleet.server(1).address()));
    // The server has replied before, so the finding must not suggest a protocol mismatch.
    assert!(finding.to_string().contains("no reply") && !finding.to_string().contains("TLS"), "{finding}");
    none(&report, "no-quorum");

    fleet.server(2).kill();
    let report = block_on(locks.preflight());
    let no_quorum = only(&report, Severity::Error, "no-quorum");
    assert_eq!(no_quorum.text(), "no quorum: 2 of the nodes must grant, but only 1 can be used");
    assert_eq!(all(&report, "unreachable").len(), 2, "{report}");
    assert!(report.to_string().contains(&fleet.server(2).address()), "{report}");

    fleet.server(1).kill();
    let error = block_on(builder(fleet.admin_urls()).build()).unwrap_err();
    assert!(matches!(error, BuildError::NoQuorum { .. }), "{error}");
    block_on(builder(fleet.admin_urls()).strict(true).start_without_quorum().build()).unwrap();
}

#[test]
fn memory_node_has_only_good_findings() {
    let locks = block_on(patient().memory().strict(true).build()).unwrap();
    let report = block_on(locks.preflight());
    assert_eq!(report.worst(), Severity::Good, "{report}");
    assert_eq!(
        report.to_string(),
        "Checked 1 node, of which 1 must grant: all good\n\npassed   memory-0\n         in this process\n"
    );
    assert_eq!(locks.blocking().preflight().worst(), Severity::Good);
}

#[test]
fn failed_inspection_warns_with_its_reason() {
    let env = real_env().unwrap();
    let node = FaultyNode::new(MemoryNode::new("memory", Arc::clone(&env)), env);
    node.set_for(Op::Examine, Fault::fail(NodeErrorKind::NotReady, Effect::None));
    let locks = block_on(patient().node(node).build()).unwrap();
    let report = block_on(locks.preflight());
    let finding = only(&report, Severity::Warning, "unreachable");
    assert_eq!(
        finding.to_string(),
        "memory: a fault was asked for -> start it, or check its address and the network"
    );
}

#[test]
fn allow_eviction_accepts_the_error_of_a_custom_store() {
    #[derive(Debug)]
    struct Cache(Arc<dyn Node>);

    impl NodeWrapper for Cache {
        fn inner(&self) -> &Arc<dyn Node> {
            &self.0
        }

        fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
            let finding =
                Finding::new("eviction", Severity::Error, "drops old rows").with_advice("keep them");
            Box::pin(async { Ok(Examination::new(vec![finding])) })
        }
    }

    let builder = patient().node(Arc::new(Cache(MemoryNode::new("cache", real_env().unwrap()))));
    let (_, text) = refused(builder.clone());
    assert_eq!(text, "preflight: cache: drops old rows -> keep them");

    let locks = block_on(builder.allow_eviction(true).build()).unwrap();
    let warning = only(&block_on(locks.preflight()), Severity::Warning, "eviction");
    assert_eq!(warning.to_string(), "cache: drops old rows -> keep them");
}

#[test]
fn hung_inspection_times_out() {
    let sim = VirtualEnv::new(7);
    let node = FaultyNode::new(MemoryNode::new("memory", sim.env()), sim.env());
    node.set_for(Op::Examine, Fault::drop_reply());
    let started = sim.now();
    let builder = Locks::builder().env(sim.client(Default::default())).node(node);
    let locks = sim.block_on(builder.build()).unwrap();
    let report = sim.block_on(locks.preflight());
    let finding = only(&report, Severity::Warning, "unreachable");
    assert!(finding.to_string().contains("no reply within 3.0s"), "{finding}");
    assert_eq!(sim.now().saturating_since(started).as_secs(), 6, "3 s each");
}
