//! The public traits and futures. `traits!` in `tests/compat` checks the traits of each public
//! type.

use std::error::Error;
use std::time::Duration;

use redlock::env::Env;
use redlock::node::Node;
use redlock::{Held, Lock, LockGuard, LockState, Locks, LocksBuilder};

use crate::layers::sources;

fn sendable(_: impl Future + Send) {}

#[test]
fn nodes_and_environments_can_be_trait_objects() {
    fn object<T: ?Sized + Send + Sync + 'static>() {}
    object::<dyn Env>();
    object::<dyn Node>();
}

/// A method with a default would compile without its line in the wrapper's list, and wrappers would
/// lose it.
#[test]
fn wrapper_forwards_every_node_method() {
    fn methods<'a>(source: &'a str, start: &str) -> Vec<&'a str> {
        let body = source.split_once(start).unwrap().1.split_once("\n}").unwrap().0;
        let signatures = body.lines().filter_map(|line| line.trim_start().strip_prefix("fn "));
        let mut names: Vec<_> = signatures.filter_map(|rest| rest.split(['(', '<']).next()).collect();
        names.sort_unstable();
        names
    }
    let mut of_node = methods(include_str!("../../../../redlock/src/node.rs"), "pub trait Node:");
    // Forwarding `submit` would bypass the wrapper.
    of_node.remove(of_node.binary_search(&"submit").unwrap());
    assert_eq!(
        methods(include_str!("../../../../redlock/src/node/wrapper.rs"), "define_wrapper! {"),
        of_node
    );
}

/// Never called: that it compiles is the test.
#[allow(dead_code)]
fn every_future_can_be_spawned(builder: LocksBuilder, locks: Locks, lock: Lock, guard: LockGuard) {
    sendable(builder.build());
    sendable(Locks::from_toml("etc.toml"));
    sendable(lock.acquire());
    sendable(lock.try_acquire());
    sendable(lock.run(async |held: Held| held.is_valid()));
    sendable(locks.election("a").keep_running(|_| async { Err::<(), Box<dyn Error>>("not Send".into()) }));
    sendable(guard.extend());
    sendable(guard.lost());
    sendable(guard.at_risk(Duration::ZERO));
    sendable(guard.state_changed_from(LockState::Held));
    sendable(guard.release());
    sendable(locks.preflight());
    sendable(locks.shutdown(Duration::ZERO));
}

/// Released programs may rely on it, and a boxed future would lose it. The compiler is the judge.
#[test]
fn futures_of_a_release_are_sync() {
    fn sync(_: impl Future + Send + Sync) {}
    let _ = |guard: redlock::LockGuard| sync(guard.finish());
    let _ = |leadership: &mut redlock::Leadership| sync(leadership.resign());
}

/// A derived `Debug` hides the advice from a program that unwraps the error.
#[test]
fn public_errors_print_their_message_as_debug() {
    let mut derived = Vec::new();
    for (_, code) in sources() {
        for item in code.split("thiserror::Error)]").skip(1) {
            let Some(name) = public_type_name(item) else { continue };
            if !code.contains(&format!("debug_as_message!({name});")) {
                derived.push(name.to_owned());
            }
        }
    }

    // No call fails with these two, and programs use the names of their variants as labels.
    derived.sort();
    assert_eq!(derived, ["LostReason", "RefusalReason"]);
}

/// The name of the type that follows these attributes, if it is public.
fn public_type_name(item: &str) -> Option<&str> {
    let declaration = item.lines().find(|line| line.starts_with(char::is_alphabetic))?;
    declaration.strip_prefix("pub ")?.split([' ', '(', ';']).nth(1)
}
