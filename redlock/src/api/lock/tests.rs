//! Tests waiting through outages, on virtual time.

#![cfg(all(feature = "testing", feature = "memory"))]

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;

use crate::backend::memory::MemoryNode;
use crate::env::Env;
use crate::node::{Effect, Node, NodeErrorKind};
use crate::testing::faulty::{Fault, FaultyNode, Op};
use crate::testing::virtual_env::VirtualEnv;
use crate::{AcquireError, Locks};

fn world(nodes: usize) -> (VirtualEnv, Vec<Arc<FaultyNode>>, Locks) {
    let sim = VirtualEnv::new(1);
    let env: Arc<dyn Env> = sim.env();
    let node = |node| FaultyNode::new(MemoryNode::new(format!("node-{node}"), sim.env()), sim.env());
    let links: Vec<_> = (0..nodes).map(node).collect();
    let nodes = links.iter().map(|link| Arc::clone(link) as Arc<dyn Node>);
    let builder = nodes.fold(Locks::builder().env(env), crate::LocksBuilder::node);
    let locks = sim.block_on(builder.build()).unwrap();
    (sim, links, locks)
}

#[test]
fn an_acquisition_waits_until_a_quorum_is_back() {
    let (sim, links, locks) = world(5);
    links.iter().take(3).for_each(|link| link.hang());
    let lock = locks.lock("a");
    let back = async {
        sim.sleep(Duration::from_secs(600)).await;
        links[0].resume();
    };
    let (guard, ()) = sim.block_on(join(lock.acquire(), back));
    drop(guard.unwrap());
    let took = sim.now().saturating_since(VirtualEnv::START);
    assert!((600..605).contains(&took.as_secs()), "{took:?}");
}

#[test]
fn permanent_failure_of_a_quorum_fails_at_once() {
    use NodeErrorKind::{Denied, Tls, Unsupported, WrongType};
    for kind in [Denied, Tls, Unsupported, WrongType] {
        let (sim, links, locks) = world(3);
        links[0].set_for(Op::Acquire, Fault::fail(kind, Effect::None));
        drop(sim.block_on(locks.lock("a").acquire()).unwrap());
        links[1].set_for(Op::Acquire, Fault::fail(kind, Effect::None));
        let started = sim.now();
        let error = sim.block_on(locks.lock("b").acquire()).unwrap_err();
        assert!(matches!(error, AcquireError::Unavailable { attempts: 2, .. }), "{kind:?}: {error}");
        assert!(error.readiness().unwrap().needs_people(), "{kind:?}: {error}");
        assert!(sim.now().saturating_since(started) < Duration::from_millis(100), "{kind:?}");
    }
}
