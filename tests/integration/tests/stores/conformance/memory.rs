//! The memory node and its wrappers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redlock::Protections;
use redlock::backend::memory::MemoryNode;
use redlock::env::Env;
use redlock::node::Node;
use redlock::testing::conformance::{self, Outcome, Subject};
use redlock::testing::faulty::{Fault, FaultyNode};
use redlock::testing::real_env;
use redlock::testing::virtual_env::{ClientClock, VirtualEnv};

/// The tables of one store, one for each namespace.
pub(crate) struct Tables {
    env: Arc<dyn Env>,
    is_guarded: bool,
    protections: Protections,
    tables: Mutex<HashMap<String, Arc<MemoryNode>>>,
    links: Mutex<Vec<Arc<FaultyNode>>>,
}

impl Tables {
    pub(crate) fn new(env: &Arc<dyn Env>, is_guarded: bool, protections: Protections) -> Arc<Self> {
        let env = Arc::clone(env);
        Arc::new(Self { env, is_guarded, protections, tables: Mutex::default(), links: Mutex::default() })
    }

    /// The table itself.
    pub(crate) fn table(&self, namespace: &str) -> Arc<MemoryNode> {
        let new = || {
            let (env, protections) = (Arc::clone(&self.env), self.protections);
            match self.is_guarded {
                true => MemoryNode::guarded("memory", env, protections),
                false => MemoryNode::with_protections("memory", env, protections),
            }
        };
        Arc::clone(self.tables.lock().unwrap().entry(namespace.to_owned()).or_insert_with(new))
    }

    /// A link to a node, which can be stopped.
    pub(crate) fn link(&self, node: Arc<dyn Node>) -> Arc<FaultyNode> {
        let link = FaultyNode::new(node, Arc::clone(&self.env));
        self.links.lock().unwrap().push(Arc::clone(&link));
        link
    }

    fn each_table(&self, act: impl Fn(&MemoryNode)) {
        self.tables.lock().unwrap().values().for_each(|table| act(table));
    }

    /// Adds all hooks to the subject.
    pub(crate) fn hooked(self: &Arc<Self>, subject: Subject) -> Subject {
        let [pause, resume, forget, restart] = [(); 4].map(|()| Arc::clone(self));
        subject
            .pausing(
                move || pause.links.lock().unwrap().iter().for_each(|link| link.hang()),
                move || resume.links.lock().unwrap().iter().for_each(FaultyNode::resume),
            )
            .forgetting(move || forget.each_table(MemoryNode::flush))
            .restarting(move || restart.each_table(MemoryNode::crash_losing_memory))
    }
}

#[test]
fn memory_node_conforms_on_real_time() {
    let env = real_env().unwrap();
    let tables = Tables::new(&env, true, Protections::default());
    let clients = Arc::clone(&tables);
    let subject = Subject::new(env, move |namespace| clients.link(clients.table(namespace)));
    let report = conformance::run(&tables.hooked(subject));
    report.assert_ok();
    let not_applicable = report.entries().iter().filter(|entry| *entry.outcome() != Outcome::Ok).count();
    assert!(not_applicable < 10, "{report}");
}

#[test]
fn memory_node_conforms_on_virtual_time_for_every_client() {
    type Reach = fn(&VirtualEnv, &Tables, &str) -> Arc<dyn Node>;
    // The suite uses the true time. The last client has its own clock, which does not drift.
    let kinds: [Reach; 3] = [
        |_, tables, at| tables.table(at),
        |_, tables, at| tables.link(tables.table(at)),
        |simulation, tables, at| simulation.client(ClientClock::default()).reach(tables.table(at)),
    ];
    for (is_guarded, reach) in [false, true].into_iter().flat_map(|guard| kinds.map(|kind| (guard, kind))) {
        let simulation = Arc::new(VirtualEnv::new(1));
        let tables = Tables::new(&simulation.env(), is_guarded, Protections::default());
        let world = Arc::clone(&simulation);
        let subject = Subject::on_virtual_time(simulation, move |at| reach(&world, &tables, at));
        conformance::assert_conforms(&subject);
    }
}

/// The short locks of the suite last 200 ms, so they can expire between two requests here.
#[test]
fn slow_memory_node_conforms() {
    for (before, after) in [(150, 150), (300, 0), (0, 300)] {
        let simulation = Arc::new(VirtualEnv::new(1));
        let tables = Tables::new(&simulation.env(), true, Protections::default());
        let clients = Arc::clone(&tables);
        let subject = Subject::on_virtual_time(simulation, move |namespace| {
            let link = clients.link(clients.table(namespace));
            link.set(Fault::delay(Duration::from_millis(before), Duration::from_millis(after)));
            link
        });
        conformance::assert_conforms(&tables.hooked(subject));
    }
}
