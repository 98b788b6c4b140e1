//! Starts with nodes that do not reply, on virtual time.

#![cfg(all(feature = "testing", feature = "memory"))]

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::memory::MemoryNode;
use crate::env::Env;
use crate::node::{Effect, Node, NodeErrorKind};
use crate::testing::faulty::{Fault, FaultyNode, Op};
use crate::testing::virtual_env::VirtualEnv;
use crate::{BuildError, Locks, LocksBuilder, Protections};

struct World {
    sim: VirtualEnv,
    servers: Vec<Arc<dyn Node>>,
    links: Vec<Arc<FaultyNode>>,
}

impl World {
    fn new(nodes: usize) -> Self {
        Self::of(nodes, MemoryNode::new)
    }

    /// Two fleets of three nodes. The links have not seen their markers.
    fn with_fleets() -> Self {
        let world = Self::of(6, |address, env| MemoryNode::guarded(address, env, Protections::default()));
        for fleet in world.servers.chunks(3) {
            let builder = fleet.iter().cloned().fold(world.builder_of(0..0), LocksBuilder::node);
            world.sim.block_on(builder.init()).unwrap();
        }
        world
    }

    fn of(nodes: usize, server: fn(String, Arc<dyn Env>) -> Arc<MemoryNode>) -> Self {
        let sim = VirtualEnv::new(1);
        let servers: Vec<_> =
            (0..nodes).map(|node| server(format!("node-{node}"), sim.env()) as Arc<dyn Node>).collect();
        let link = |node: Arc<dyn Node>| {
            let link = FaultyNode::new(node, sim.env());
            link.set(Fault::delay(Duration::from_millis(1), Duration::from_millis(1)));
            link
        };
        let links = servers.iter().cloned().map(link).collect();
        Self { sim, servers, links }
    }

    fn builder(&self) -> LocksBuilder {
        self.builder_of(0..self.links.len())
    }

    fn builder_of(&self, list: Range<usize>) -> LocksBuilder {
        let env: Arc<dyn Env> = self.sim.env();
        let nodes = self.links[list].iter().map(|link| Arc::clone(link) as Arc<dyn Node>);
        nodes.fold(Locks::builder().env(env), LocksBuilder::node)
    }

    fn build(&self) -> Locks {
        self.sim.block_on(self.builder().build()).unwrap()
    }

    fn can_lock(&self, locks: &Locks) -> bool {
        self.sim.block_on(locks.lock("a").try_acquire()).is_ok_and(|guard| guard.is_some())
    }
}

#[test]
fn start_needs_only_a_quorum() {
    let world = World::new(5);
    world.links[4].hang();
    let locks = world.build();
    assert!(world.can_lock(&locks));
    let took = world.sim.now().saturating_since(VirtualEnv::START);
    assert!(took < Duration::from_millis(50), "{took:?}");
}

const LATE: Duration = Duration::from_secs(1);

/// One node that stores a `maxExpiration` of 300 s and replies late, and two that keep no marker.
fn world_with_one_late_marker() -> World {
    let world = World::of(3, |address, env| match &*address {
        "node-0" => MemoryNode::guarded(address, env, Protections::default()),
        _ => MemoryNode::new(address, env),
    });
    let builder = world.servers.iter().cloned().fold(world.builder_of(0..0), LocksBuilder::node);
    world.sim.block_on(builder.max_ttl(Duration::from_secs(300)).init()).unwrap();

    world.links[0].set(Fault::delay(LATE, Duration::ZERO));
    world
}

#[test]
fn start_waits_for_the_only_node_that_stores_max_ttl() {
    let world = world_with_one_late_marker();

    let locks = world.sim.block_on(world.builder().max_ttl_from_nodes().build()).unwrap();

    assert_eq!(locks.max_ttl(), Duration::from_secs(300));
}

#[test]
fn start_with_a_stated_max_ttl_waits_for_no_marker() {
    let world = world_with_one_late_marker();
    let started = world.sim.now();

    world.sim.block_on(world.builder().max_ttl(Duration::from_secs(300)).build()).unwrap();

    let took = world.sim.now().saturating_since(started);
    assert!(took < LATE, "{took:?}");
}

#[test]
fn latecomer_votes_after_validation() {
    let world = World::new(3);
    let [one, _, late] = &world.links[..] else { panic!() };
    late.hang();
    let locks = world.build();
    // From now on the latecomer is needed.
    one.hang();
    late.set_for(Op::Examine, Fault::drop_request());
    late.resume();
    for _ in 0..10 {
        assert!(!world.can_lock(&locks), "nobody knows how it is set up");
        world.sim.advance(Duration::from_secs(1));
    }
    late.set_for(Op::Examine, Fault::delay(Duration::ZERO, Duration::ZERO));
    world.sim.advance(Duration::from_secs(10));
    assert!(world.can_lock(&locks));
}

#[test]
fn unfit_latecomer_does_not_vote() {
    let world = World::new(3);
    let [one, _, late] = &world.links[..] else { panic!() };
    late.hang();
    let locks = world.build();
    one.hang();
    late.set_for(Op::Probe, Fault::fail(NodeErrorKind::Denied, Effect::None));
    late.resume();
    world.sim.advance(Duration::from_secs(10));
    assert!(!world.can_lock(&locks));
}

#[test]
fn unsupported_nodes_fail_the_start_only_as_a_majority() {
    let world = World::new(3);
    let unsupported = || Fault::fail(NodeErrorKind::Unsupported, Effect::None);
    world.links[2].set_for(Op::Probe, unsupported());
    assert!(world.can_lock(&world.build()));
    assert!(world.sim.block_on(world.builder().restart_guard(false).init()).is_err());

    world.links[1].set_for(Op::Probe, unsupported());
    let error = world.sim.block_on(world.builder().build()).unwrap_err();
    assert!(matches!(&error, BuildError::Misconfigured { nodes } if nodes.len() == 2), "{error}");
}

#[test]
fn unfit_node_does_not_count_towards_the_quorum_of_a_start() {
    let world = World::new(3);
    let [_, other, unfit] = &world.links[..] else { panic!() };
    unfit.set_for(Op::Examine, Fault::fail(NodeErrorKind::Unsupported, Effect::None));
    let is_refused =
        || matches!(world.sim.block_on(world.builder().build()), Err(BuildError::Preflight { .. }));

    other.set_for(Op::Probe, Fault::delay(5 * LATE, Duration::ZERO));
    assert!(world.sim.block_on(world.builder().build()).is_ok(), "a distant node is not lost");

    other.set_for(Op::Probe, Fault::fail(NodeErrorKind::Unreachable, Effect::None));
    assert!(is_refused());

    other.set_for(Op::Probe, Fault::drop_request());
    assert!(is_refused());

    let started = world.sim.now();
    world.sim.block_on(world.builder().start_without_quorum().build()).unwrap();
    assert!(world.sim.now().saturating_since(started) < LATE);
    world.sim.block_on(world.builder().inspector()).unwrap();
}

#[test]
fn start_without_quorum_returns() {
    let world = World::new(3);
    world.links.iter().take(2).for_each(|link| link.hang());
    let locks = world.sim.block_on(world.builder().start_without_quorum().build()).unwrap();
    assert!(!world.can_lock(&locks));
    world.links.iter().take(2).for_each(FaultyNode::resume);
    assert!(world.sim.block_on(locks.lock("a").acquire()).is_ok());
}

#[test]
fn drop_ends_the_validation() {
    let world = World::new(3);
    world.links[2].hang();
    let locks = world.build();
    drop(locks);
    world.sim.advance(Duration::from_secs(1));
    // The request to the node that hangs is still a task of its link.
    let left = world.sim.tasks();
    world.sim.advance(Duration::from_secs(60));
    assert!(left <= 1 && world.sim.tasks() == left, "{left}");
}

#[test]
fn refusing_minority_only_loses_its_votes() {
    for kind in [NodeErrorKind::ReadOnly, NodeErrorKind::Denied, NodeErrorKind::Tls] {
        let world = World::new(3);
        world.links[2].set_for(Op::Probe, Fault::fail(kind, Effect::None));
        let locks = world.build();
        assert!(world.can_lock(&locks), "{kind:?}");
        assert!(world.sim.block_on(world.builder().strict(true).build()).is_err(), "{kind:?}");
        world.links[1].set(Fault::fail(kind, Effect::None));
        assert!(world.sim.block_on(locks.lock("b").try_acquire()).is_err(), "{kind:?}");
        assert!(world.sim.block_on(world.builder().build()).is_err(), "{kind:?}");
    }
}

#[test]
fn unfit_latecomer_ends_the_wait() {
    let world = World::new(1);
    world.links[0].hang();
    let locks = world.sim.block_on(world.builder().start_without_quorum().build()).unwrap();
    world.links[0].set_for(Op::Examine, Fault::fail(NodeErrorKind::Unsupported, Effect::None));
    world.links[0].resume();
    let error =
        world.sim.block_on(locks.lock("a").wait_at_most(Duration::from_secs(60)).acquire()).unwrap_err();
    assert!(error.readiness().unwrap().needs_people(), "{error}");
    assert!(error.to_string().contains("a fault was asked for"), "{error}");
}

#[test]
fn mixed_list_with_a_slow_server_never_starts() {
    let world = World::with_fleets();
    world.links[2].set(Fault::delay(Duration::ZERO, Duration::from_millis(2_500)));
    for builder in [world.builder_of(2..5), world.builder_of(2..5).start_without_quorum()] {
        let error = world.sim.block_on(builder.build()).unwrap_err();
        assert!(error.to_string().contains("a different set of nodes"), "{error}");
    }
}

#[test]
fn silent_member_does_not_delay_the_start() {
    let world = World::with_fleets();
    // Otherwise the link would show an empty node, which the start tries to mark.
    world.sim.block_on(Arc::clone(&world.links[2]).probe()).unwrap();
    world.links[2].hang();
    let started = world.sim.now();
    assert!(world.can_lock(&world.sim.block_on(world.builder_of(0..3).build()).unwrap()));
    assert!(world.sim.now().saturating_since(started) < Duration::from_millis(50));
}

#[test]
fn silent_unknown_address_does_not_prevent_the_start() {
    let world = World::with_fleets();
    world.links[3].hang();
    assert!(world.can_lock(&world.sim.block_on(world.builder_of(1..4).build()).unwrap()));
}

#[test]
fn start_probes_again_only_after_a_marker_has_changed() {
    let probes_beside = |max_ttl: Option<Duration>| {
        let world = World::with_fleets();
        for link in &world.links[1..3] {
            link.next(Op::Probe, Fault::delay(Duration::from_secs(1), Duration::ZERO));
        }
        let operator = world.servers[1..3].iter().cloned().fold(world.builder_of(0..1), LocksBuilder::node);
        let change = async {
            world.sim.sleep(Duration::from_millis(100)).await;
            if let Some(max_ttl) = max_ttl {
                operator.max_ttl(max_ttl).init().await.unwrap();
            }
        };

        let builder = world.builder_of(0..3).max_ttl(Duration::from_secs(30));
        let (built, ()) = world.sim.block_on(futures::future::join(builder.build(), change));
        assert_eq!(
            matches!(built, Err(crate::BuildError::Misconfigured { .. })),
            max_ttl.is_some(),
            "{built:?}"
        );
        world.links[1].log().iter().filter(|event| event.op == Op::Probe).count()
    };

    assert_eq!(probes_beside(None), 1);
    assert_eq!(probes_beside(Some(Duration::from_secs(90))), 2);
}
