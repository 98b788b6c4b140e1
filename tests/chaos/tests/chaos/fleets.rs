//! Checks the effect of each action from a client's view, on local processes and on containers.

#[cfg(feature = "docker")]
mod abandoned;
mod checks;
mod client;
mod process_only;
mod sentinel;
mod stores;
mod urls;

use redlock_chaos::fleet::ProcessFleet;

macro_rules! on_every_fleet {
    ($($check:ident on $nodes:literal,)*) => {
        mod process {
            $(#[test]
            fn $check() {
                super::checks::$check(super::process_fleet($nodes));
            })*
        }
        #[cfg(feature = "docker")]
        mod in_containers {
            use redlock_chaos::fleet::docker::DockerFleet;

            $(#[test]
            #[ignore = "second tier: needs a Docker engine"]
            fn $check() {
                super::checks::$check(DockerFleet::start($nodes).unwrap());
            })*
        }
    };
}

on_every_fleet! {
    killed_node_restarts_with_its_keys on 1,
    empty_start_loses_all_keys on 1,
    running_node_refuses_an_empty_start on 1,
    paused_node_accepts_connections_without_replying on 1,
    a_paused_node_can_be_killed on 1,
    flush_deletes_keys_without_a_restart on 1,
    backup_acts_like_a_replica on 1,
    full_node_refuses_writes_and_keeps_its_keys on 1,
    lock_keys_are_those_under_the_prefix on 1,
    an_action_hits_its_node_alone on 2,
    clients_lock_by_the_configuration on 3,
    dropped_fleet_stops_its_servers on 2,
    unsupported_actions_are_refused on 1,
}

fn process_fleet(nodes: usize) -> ProcessFleet {
    ProcessFleet::start(nodes).unwrap()
}
