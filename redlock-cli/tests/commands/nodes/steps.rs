//! The steps of a change: their output, `--step`, and the validation before the first one.

use redlock::testing::servers::MemcachedServer;

use super::*;

/// The numbers of the printed lists, and the advice that ends the output.
fn summary(ran: &Finished) -> (Vec<&str>, Vec<&str>) {
    let after = |text| ran.stdout.lines().filter_map(|line| Some(line.split_once(text)?.1)).collect();
    (after("nodeSet = "), after("this command again"))
}

#[test]
fn retried_step_of_replace_never_advances() {
    let fleet = start(3, 1);
    let (old, new) = (fleet.server(2).address(), fleet.server(3).url());
    let step = |step| run(&fleet, &[0, 1, 2], 0, &["replace", &old, &new, "--yes", "--step", step]);
    step("2").exits(64).reports("with --step 1");
    for (current, next) in [("1", ", with --step 2."), ("2", ", with --step 3.")] {
        step("3").exits(64).reports(&format!("with --step {current}"));
        assert_eq!(summary(&step(current).exits(75)), (vec![current], vec![next]));
        let before = markers(&fleet);
        for retry in [current, "1"] {
            assert_eq!(summary(&step(retry).exits(75)), (vec![current], vec![next]));
        }
        assert_eq!(markers(&fleet), before);
    }
    for retry in ["3", "3", "2", "1"] {
        assert_eq!(summary(&step(retry).exits(0).prints("Node set 2 is in force")), (vec![], vec![]));
    }

    let status = run(&fleet, &[0, 1, 2], 0, &["status"]).prints(&format!("{old} has stayed at node set 1"));
    assert!(!status.stdout.contains("nodeSet = 1"), "{status}");
}

#[test]
fn retried_step_of_add_or_remove_never_advances() {
    let fleet = start(2, 1);
    let url = fleet.server(2).url();
    for (action, nodes, number) in [("add", &[0, 1][..], 0), ("remove", &[0, 1, 2], 1)] {
        let step = |step| run(&fleet, nodes, number, &[action, &url, "--yes", "--step", step]);
        step("2").exits(64).reports("with --step 1");
        step("3").exits(64).reports("only --step 1 and --step 2");
        for _ in 0..2 {
            step("1").exits(75).prints("with --step 2.");
        }
        run(&fleet, nodes, number, &[action, &url]).exits(64).reports("--step 1 prints its node list");
        assert_eq!(summary(&step("2").exits(0)), (vec![], vec![]));
    }
}

#[test]
fn interrupted_step_is_named() {
    let fleet = start(3, 1);
    let (old, new) = (fleet.server(2).address(), fleet.server(3).url());
    let step = |step| run(&fleet, &[0, 1, 2], 0, &["replace", &old, &new, "--yes", "--step", step]);
    step("1").exits(75);
    run(&fleet, &[0, 1, 2], 0, &["remove", &old, "--yes"]).exits(0);
    assert_eq!(summary(&step("1").exits(75)), (vec![], vec![", with --step 2."]));
    step("2").exits(75).prints("nodeSet = 2");
}

#[test]
fn refused_step_names_the_node_that_is_down() {
    let fleet = start(3, 1);
    let (old, new) = (fleet.server(2).address(), fleet.server(3).url());
    let step = |step| run(&fleet, &[0, 1, 2], 0, &["replace", &old, &new, "--yes", "--step", step]);
    step("1").exits(75);
    fleet.server(1).kill();
    step("2").exits(64).reports(&format!("; {} cannot be reached", fleet.server(1).address()));
    fleet.server(1).restart().unwrap();
    step("1").exits(75);
    step("2").exits(75).prints("nodeSet = 2");
}

#[test]
fn node_that_cannot_be_closed_fails_the_step() {
    let fleet = start(3, 0);
    let remove = || run(&fleet, &[0, 1, 2], 0, &["remove", &fleet.server(2).address(), "--yes"]);
    fleet.server(2).command(&["ACL", "SETUSER", "locker", "-set"]).unwrap();
    remove().exits(75);
    remove().exits(69).reports(&format!("{} cannot be reached or refuses writes", fleet.server(2).address()));
}

#[test]
fn evicting_server_is_not_added() {
    let fleet = start(2, 1);
    let old = fleet.server(1).address();
    let new = fleet.server(2).url();
    crate::support::evict(fleet.server(2));
    for words in [&["add", &new, "--yes"][..], &["replace", &old, &new, "--yes"]] {
        run(&fleet, &[0, 1], 0, words).exits(78).reports("nothing was changed").reports("allkeys-lru");
    }
    run(&fleet, &[0, 1], 0, &["add", &new, "--yes", "--allow-eviction"]).exits(75);
}

#[test]
fn steps_keep_their_numbers_with_the_current_list() {
    let fleet = start(3, 1);
    let (old, new) = (fleet.server(2).address(), fleet.server(3).url());
    fleet.server(2).kill();
    for (nodes, number, step, code) in
        [(&[0, 1, 2][..], 0, "1", 75), (&[0, 1], 1, "2", 75), (&[0, 1, 3], 2, "3", 0)]
    {
        run(&fleet, nodes, number, &["replace", &old, &new, "--yes", "--gone", &old, "--step", step])
            .exits(code);
    }
}

#[test]
fn new_node_of_another_store_has_the_connect_timeout() {
    let (fleet, new) = (start(2, 0), MemcachedServer::start().unwrap());
    new.pause().unwrap();
    let replace = ["replace", &fleet.server(1).address(), &new.url(), "--yes"];
    let timeout = redlock_testkit::support::CONNECT_TIMEOUT;
    run(&fleet, &[0, 1], 0, &replace).exits(69).reports(&format!("within {timeout:?} (connectTimeout)"));
}
