//! Fleets that cannot be opened say what was expected.

use redlock_chaos::fleet::open;

fn refused(kind: &str, nodes: usize) -> String {
    open(kind, nodes).unwrap_err().to_string()
}

#[test]
fn unknown_fleet_lists_the_known_ones() {
    let text = refused("podman", 3);
    for expected in ["`podman`", "process", "docker", "redis://"] {
        assert!(text.contains(expected), "{text} lacks {expected}");
    }
}

#[cfg(not(feature = "docker"))]
#[test]
fn docker_fleet_names_its_missing_feature() {
    assert!(refused("docker", 3).contains("`--features docker`"));
}

#[test]
fn url_without_a_scheme_is_refused_without_its_password() {
    let text = refused("user:secret@127.0.0.1:1,:secret@127.0.0.1:2", 3);
    assert!(text.contains("127.0.0.1:2") && !text.contains("secret"), "{text}");
}

#[test]
fn a_fleet_of_no_nodes_is_refused() {
    assert!(refused("process", 0).contains("expected one at least"));
}

#[test]
fn unusable_url_is_refused_without_its_password() {
    for (url, expected) in [
        ("rediss://user:secret-of-the-test@localhost:6379", "without TLS"),
        ("http://user:secret-of-the-test@localhost:6379", "URL 1"),
        // Nobody listens on a privileged port of this address.
        ("redis://user:secret-of-the-test@127.99.99.99:1", "127.99.99.99:1"),
    ] {
        let text = refused(url, 1);
        assert!(text.contains(expected), "{text} lacks {expected}");
        assert!(!text.contains("secret-of-the-test"), "{text}");
    }
}
