//! Evaluates network policies, as far as the manifests use them. Any other rule fails the test.

use serde_json::{Value, json};

use crate::manifests::{all_objects, all_pods, container, entries, items, object, one_off_pod, texts};

pub(crate) fn has_labels(pod: &Value, labels: &Value) -> bool {
    entries(labels).all(|(name, value)| pod["metadata"]["labels"][name] == *value)
}

fn selects(selector: &Value, pod: &Value) -> bool {
    assert!(entries(selector).all(|(field, _)| field == "matchLabels"), "no test evaluates {selector}");
    has_labels(pod, &selector["matchLabels"])
}

/// Resolves the name of a pod's port.
pub(crate) fn port_number(pod: &Value, port: &Value) -> u16 {
    let named = items(&container(pod)["ports"]).find(|declared| declared["name"] == *port);
    named.map_or(port, |named| &named["containerPort"]).as_u64().unwrap().try_into().unwrap()
}

/// Whether the policies let `client` open a TCP connection to a port of `server`.
fn allows(objects: &[Value], client: &Value, server: &Value, port: u16) -> bool {
    let passes = |pod: &Value, kind: &str, peers: &str, peer: &Value| {
        let policies = objects.iter().filter(|object| object["kind"] == "NetworkPolicy");
        let specs = policies.map(|policy| &policy["spec"]).filter(|spec| selects(&spec["podSelector"], pod));
        let specs: Vec<&Value> =
            specs.filter(|spec| texts(&spec["policyTypes"]).contains(&kind.into())).collect();
        // An empty list matches everything.
        let any = |list: &Value, matches: &dyn Fn(&Value) -> bool| {
            items(list).count() == 0 || items(list).any(matches)
        };
        let is_peer = |entry: &Value| {
            assert!(entries(entry).all(|(field, _)| field == "podSelector"), "no test evaluates {entry}");
            selects(&entry["podSelector"], peer)
        };
        let is_port =
            |entry: &Value| entry["protocol"] == "TCP" && port_number(server, &entry["port"]) == port;
        let mut rules = specs.iter().flat_map(|spec| items(&spec[kind.to_lowercase()]));
        specs.is_empty() || rules.any(|rule| any(&rule[peers], &is_peer) && any(&rule["ports"], &is_port))
    };
    passes(client, "Egress", "to", server) && passes(server, "Ingress", "from", client)
}

fn node() -> Value {
    object("StatefulSet", "redlock-redis")["spec"]["template"].clone()
}

/// Fails unless a pod is a node, or may connect to the nodes.
pub(crate) fn assert_allowed(objects: &[Value], pod: &Value) {
    let node = node();
    assert!(*pod == node || allows(objects, pod, &node, 6379), "the network policy blocks {pod}");
}

#[test]
fn every_client_reaches_the_nodes() {
    let objects = all_objects();
    for pod in &all_pods() {
        assert_allowed(&objects, pod);
    }
    assert_allowed(&objects, &one_off_pod(&["init".to_owned()]));
}

#[test]
fn other_connections_are_blocked() {
    let (objects, node, client) = (all_objects(), node(), one_off_pod(&[]));
    let stranger = json!({"metadata": {"labels": {"run": "redlock-init"}}});
    assert!(!allows(&objects, &stranger, &node, 6379));
    assert!(!allows(&objects, &client, &node, 6380));
    assert!(!allows(&objects, &node, &node, 6379), "a node cannot become a replica");
    assert!(!allows(&objects, &node, &client, 6379));
}
