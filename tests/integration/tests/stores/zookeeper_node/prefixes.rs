//! Nested prefixes, where a part of one prefix is a lock name under another, and prefixes that
//! another program uses too.

use redlock::node::NodeErrorKind;
use redlock_testkit::support::patient;
use zookeeper_client::{Acls, CreateMode};

use super::delayed::plain_client;
use super::*;

/// Checks that an acquire failed permanently because of a clash at `path`.
#[track_caller]
fn clash(reply: Result<Reply, NodeError>, path: &str) {
    let error = reply.unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::WrongType, "{error}");
    assert!(error.detail.starts_with(path) && error.detail.contains("another prefix"), "{error}");
}

#[test]
fn paths_of_others_are_left_alone() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();

    data_of_another_program_is_never_overwritten(&ensemble);
    data_of_another_program_is_neither_free_nor_listed(&ensemble);
    name_that_clashes_with_an_outer_prefix_is_refused(&ensemble);
    existing_name_wins_a_clash_of_prefixes(&ensemble);
    encoded_at_sign_is_a_part_of_the_path(&ensemble);
}

fn name_that_clashes_with_an_outer_prefix_is_refused(ensemble: &ZooKeeperEnsemble) {
    let outer = connected(config(ensemble, "app"));
    let inner = connected(config(ensemble, "app/jobs"));

    let first = counter(acquire(&outer, "jobs", 1, 40_000));
    clash(acquire(&inner, "lock", 2, 40_000), "/app/jobs/lock");
    release(&outer, "jobs", 1);
    for name in ["lock", "wait-0000000007"] {
        clash(acquire(&inner, name, 2, 40_000), &format!("/app/jobs/{name}"));
    }

    // Other names do not clash, and the first application keeps working.
    for name in ["locks", "wait-for-it", "a"] {
        counter(acquire(&inner, name, 2, 40_000));
    }
    assert!(counter(acquire(&outer, "jobs", 1, 40_000)) > first);

    // The clashing path cannot be a prefix either.
    let folder = start(config(ensemble, "app/jobs/lock"));
    let error = block_on(Arc::clone(&folder).probe()).unwrap_err();
    assert_eq!(error.kind, NodeErrorKind::Unsupported, "{error}");
    assert!(error.detail.starts_with("/app/jobs/lock is"), "{error}");
}

fn existing_name_wins_a_clash_of_prefixes(ensemble: &ZooKeeperEnsemble) {
    let (outer, inner) = (connected(config(ensemble, "first")), connected(config(ensemble, "first/jobs")));
    let first = counter(acquire(&inner, "lock", 1, 40_000));
    clash(acquire(&outer, "jobs", 2, 40_000), "/first/jobs/lock");
    release(&inner, "lock", 1);
    clash(acquire(&outer, "jobs", 2, 40_000), "/first/jobs/lock");
    assert!(counter(acquire(&inner, "lock", 1, 40_000)) > first);
}

fn data_of_another_program_is_never_overwritten(ensemble: &ZooKeeperEnsemble) {
    let node = connected(config(ensemble, "app"));
    let (runtime, program) = plain_client(ensemble);
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    runtime.block_on(program.create("/app/config", b"db=primary", &options)).unwrap();
    runtime.block_on(program.create("/app/empty", b"", &options)).unwrap();

    clash(acquire(&node, "config", 1, 40_000), "/app/config contains");
    assert_eq!(ensemble.data("/app/config").unwrap().unwrap(), b"db=primary");
    assert_eq!(locked(ensemble, "/app"), 0);

    // An empty znode has nothing to lose.
    counter(acquire(&node, "empty", 1, 40_000));

    // The data may also arrive while the lock is held. The lock can still be released then.
    runtime.block_on(program.set_data("/app/empty", b"db=standby", None)).unwrap();
    clash(extend(&node, "empty", 1, 40_000), "/app/empty contains");
    release(&node, "empty", 1);
    assert_eq!(ensemble.data("/app/empty").unwrap().unwrap(), b"db=standby");
    assert_eq!(locked(ensemble, "/app"), 0);
}

fn data_of_another_program_is_neither_free_nor_listed(ensemble: &ZooKeeperEnsemble) {
    let builder = patient().nodes([ensemble.url()]).max_ttl(Duration::from_secs(10));
    let locks = block_on(builder.build()).unwrap();
    let (runtime, program) = plain_client(ensemble);
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    runtime.block_on(program.create("/redlock/config", b"db=primary", &options)).unwrap();

    let view = block_on(locks.look("config")).unwrap();

    assert!(!view.is_free());
    assert!(view.nodes[0].answer.as_ref().unwrap_err().detail.starts_with("/redlock/config contains"));
    assert!(block_on(locks.list()).unwrap().is_empty());
}

fn encoded_at_sign_is_a_part_of_the_path(ensemble: &ZooKeeperEnsemble) {
    let address = ensemble.member(0).address();
    let locks_at = |config: ZooKeeperConfig| {
        let config = config.touch_delay(TOUCH_DELAY).connect_timeout(CONNECT_TIMEOUT);
        block_on(patient().restart_guard(false).zookeeper(config).build()).unwrap()
    };

    let by_prefix = locks_at(ZooKeeperConfig::new([&address]).unwrap().prefix("app@prod/redlock"));
    let _guard = block_on(by_prefix.lock("job").try_acquire()).unwrap().unwrap();

    let encoded = locks_at(ZooKeeperConfig::from_url(&format!("zookeeper://{address}/app%40prod")).unwrap());
    assert!(block_on(encoded.lock("job").try_acquire()).unwrap().is_none());
}
