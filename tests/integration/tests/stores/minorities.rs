//! Whatever a running client survives on a minority of the servers, a new client survives too.
//!
//! Each row of the table starts a set-up and a client, and injects one fault. That client and a new
//! one must then both lock, and exclude each other. The faulty server is the first in their list.

mod faults;
mod setups;

use futures::executor::block_on;
use redlock::blocking::Locks;
use redlock::preflight::Severity;
use redlock_testkit::support::{LIMIT, poll};

use setups::Setup;

/// Defines a test for each row: its set-up, its fault, and the text with which the new client
/// reports that fault. A killed or paused process needs no such proof.
macro_rules! minorities {
    ($($(#[$condition:meta])* $setup:ident { $($(#[$tier:meta])* $fault:ident $(=> $report:literal)?,)+ })+) => {
        $($(#[$condition])* mod $setup {
            $(
                #[test]
                $(#[$tier])*
                fn $fault() {
                    super::check(super::setups::$setup(), super::faults::$fault, &[$($report)?]);
                }
            )+
        })+
    };
}

minorities! {
    one_of_three_redis {
        is_down,
        hangs,
        is_emptied => "quarantine",
        evicts => "maxmemory-policy",
        is_full => "maxmemory",
        lacks_replicas => "min-replicas-to-write",
        is_a_replica => "replica of",
        requires_a_login => "NOAUTH",
        denies_a_command => "does not allow",
        denies_scripts => "NOPERM",
        has_a_wrong_clock => "clock",
        has_a_marker_of_a_later_version => "a later version",
        is_replaced_by_a_cluster_member => "CLUSTER",
        is_replaced_by_another_store => "",
    }
    one_of_three_redis_with_tls {
        has_a_bad_certificate => "certificate",
    }
    one_of_three_memcached {
        is_down,
        hangs,
        is_emptied => "quarantine",
        evicts => "has evicted",
        is_full => "no memory left",
        requires_a_login => "a user and a password",
        has_a_marker_of_a_later_version => "a later version",
        lacks_cas_values => "CAS",
        is_replaced_by_another_store => "",
    }
    one_of_three_memcached_with_tls {
        has_a_bad_certificate => "certificate",
    }
    one_of_three_directories {
        is_replaced_by_a_file => "directory",
    }
    one_of_three_sentinels {
        is_down,
        hangs,
        requires_a_login,
    }
    etcd_beside_two_redis {
        is_down,
        #[ignore = "second tier: needs much CPU time"]
        hangs,
        #[ignore = "second tier: needs much CPU time"]
        is_emptied => "quarantine",
        is_full => "quota",
        #[ignore = "second tier: needs much CPU time"]
        is_corrupt => "corrupt",
    }
    zookeeper_beside_two_redis {
        #[ignore = "second tier: needs much CPU time"]
        is_down,
        #[ignore = "second tier: needs much CPU time"]
        hangs,
        #[ignore = "second tier: needs much CPU time"]
        is_emptied => "quarantine",
    }
    member_of_etcd {
        #[ignore = "second tier: needs much CPU time"]
        is_down,
        #[ignore = "second tier: needs much CPU time"]
        hangs,
        #[ignore = "second tier: needs much CPU time"]
        is_replaced_by_another_store,
    }
    member_of_zookeeper {
        #[ignore = "second tier: needs much CPU time"]
        is_down,
        #[ignore = "second tier: needs much CPU time"]
        hangs,
        #[ignore = "second tier: needs much CPU time"]
        is_emptied,
        #[ignore = "second tier: needs much CPU time"]
        is_replaced_by_another_store,
    }
}

fn check(mut setup: Setup, inject: fn(&mut Setup), expected: &[&str]) {
    let running = setup.builder.clone().init_blocking().unwrap();
    running.lock("before").acquire().unwrap().finish();

    inject(&mut setup);
    let held = running.lock("held").acquire().expect("the running client locks");

    let new = setup.builder.clone().build_blocking().expect("a new client starts");
    new.lock("free").acquire().expect("the new client locks").finish();
    assert!(!matches!(new.lock("held").try_acquire(), Ok(Some(_))) && held.is_valid());
    block_on(setup.builder.inspector()).expect("a read-only client starts");

    for text in expected {
        let is_reported = |problems: &Vec<String>| problems.iter().any(|problem| problem.contains(text));
        let problems = poll(LIMIT, || problems_of_first_node(&new), is_reported);
        assert!(is_reported(&problems), "{problems:?}");
    }
}

fn problems_of_first_node(locks: &Locks) -> Vec<String> {
    let faulty = locks.as_async().nodes()[0].address();
    let report = locks.preflight();

    let errors = report.of(Severity::Error).filter(|found| found.node.as_deref() == Some(faulty));
    let obstacles = report.readiness().obstacles.into_iter().filter(|obstacle| *obstacle.node == *faulty);
    errors.map(ToString::to_string).chain(obstacles.map(|obstacle| obstacle.to_string())).collect()
}
