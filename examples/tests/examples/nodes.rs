//! The list of nodes that the examples accept.

use redlock_examples::Nodes;

#[test]
fn nodes_may_be_given_as_addresses_and_as_urls() {
    let nodes = Nodes::given("127.0.0.1:7001, rediss://10.0.0.1,").unwrap();
    assert_eq!(nodes.urls(), ["redis://127.0.0.1:7001", "rediss://10.0.0.1"]);
    assert!(nodes.own_servers().is_none());
}

#[test]
fn an_empty_list_of_nodes_is_refused() {
    let error = Nodes::given(" , ").unwrap_err();
    assert!(error.to_string().contains("expected addresses such as"), "{error}");
}
