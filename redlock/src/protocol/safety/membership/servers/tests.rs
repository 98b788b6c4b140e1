use super::*;

#[test]
fn history_keeps_a_limited_number_of_former_servers() {
    let mut history = ServerHistory::default();
    for server in 0..=MAX_FORMER_SERVERS as u64 + 1 {
        history.observe(Incarnation::new(server));
    }

    assert!(!history.has_returned(Some(Incarnation::new(0)), &Protections::default()));
    assert!(history.has_returned(Some(Incarnation::new(1)), &Protections::default()));
}

#[test]
fn nodes_with_one_incarnation_are_one_server() {
    let nodes = [None, None, Some(1), Some(2), Some(1)].map(|server| (None, server.map(Incarnation::new)));
    assert_eq!(same_server(&nodes[..4]), None);
    assert_eq!(same_server(&nodes), Some((2, 4)));
}

#[test]
fn nodes_with_any_common_process_are_one_server() {
    let nodes = ["a", "b+c", "d+c"].map(|processes| (Some(processes), None));
    assert_eq!(same_server(&nodes[..2]), None);
    assert_eq!(same_server(&nodes), Some((1, 2)));
}

#[test]
fn unnamed_process_is_shared_with_no_node() {
    assert_eq!(same_server(&[(None, None), (Some("a"), None), (None, None)]), None);
}
