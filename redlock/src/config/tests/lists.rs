//! Lists that would name other locks, or are spelled as for another library.

use super::*;
use crate::Locks;

/// The errors of a list as one text, as the only item of a file, and as the only node of a builder.
fn errors(list: &str) -> [String; 3] {
    [
        Config::from_nodes(list, "--nodes").err().map(|error| error.to_string()).unwrap_or_default(),
        load(&format!("[lock.redlock]\nnodes = [{list:?}]")).unwrap_err().to_string(),
        NodeConfig::from_url(list).unwrap_err().to_string(),
    ]
}

#[track_caller]
fn assert_advice(errors: &[String], advice: &str) {
    assert!(errors.iter().all(|error| error.contains(advice) && !error.contains("hunter2")), "{errors:#?}");
}

#[test]
#[cfg(feature = "zookeeper")]
fn zookeeper_path_follows_the_last_member() {
    for list in ["a/app,b/app", "u:hunter2@a/app,b", "a,b/app;c/app", "a/app, b/app", "a/app b/app"] {
        assert_advice(&errors(&format!("zookeeper://{list}")), "zookeeper://A,B,C/PATH");
    }
    for url in ["zookeeper://a/app,", "zookeeper://a,zookeeper://b", "zookeeper://a/app,zookeeper://b/app"] {
        assert_advice(&errors(url)[1..], "zookeeper://A,B,C/PATH");
    }
    assert_eq!(NodeConfig::from_url("zookeeper://a/x%2Cy%3B%20z").unwrap().address(), "a:2181/x,y; z");
}

#[test]
#[cfg(feature = "etcd")]
fn etcd_scheme_is_written_once() {
    assert_advice(&errors("etcd://u:hunter2@a:1,etcd://b:1")[1..], "etcd://A,B,C");
}

#[test]
#[cfg(all(feature = "file", unix))]
fn several_directories_are_not_one_path() {
    for url in ["file:///a,/b", "file:///a,file:///b", "file:///a file:///b", "file:///a;/b", "file:///a,"] {
        assert!(errors(url)[2].contains("it looks like a list"), "{url}");
    }
    for (url, path) in [("file:///a%2C/b", "/a,/b"), ("file:///a,b/c d", "/a,b/c d")] {
        assert_eq!(NodeConfig::from_url(url).unwrap().address(), format!("file://{path}"));
    }
}

#[test]
fn database_is_named_for_each_node() {
    let nodes = ["redis://:hunter2@127.0.0.1:1/2", "127.0.0.1:2", "127.0.0.1:3"];
    let file = format!("[lock.redlock]\nnodes = {nodes:?}");
    let errors = [
        Config::from_nodes(&nodes.join(","), "--nodes").unwrap_err().to_string(),
        load(&file).unwrap_err().to_string(),
        Locks::builder().nodes(nodes).build_blocking().unwrap_err().to_string(),
    ];
    assert_advice(&errors, "node 2: it would use database 0");
    load(&format!("{file}\ndb = 2")).unwrap();
    for list in ["redis://a/2,redis://b/2", "redis://a/2,redis://b/0", "redis://a/0,b", "a,redis://b/2,c"] {
        Config::from_nodes(list, "--nodes").unwrap();
    }
}

#[test]
fn foreign_schemes_lead_to_ours() {
    assert_advice(&errors("zk://u:hunter2@a:1,b:1/app"), "write zookeeper://A,B,C/PATH");
    assert_advice(&errors("etcd3://a:1"), "write etcd://A,B,C");
    assert_advice(&errors("memcache://a:1"), "write memcached://A,");
}

#[test]
fn sentinel_notations_lead_to_master_name() {
    for text in [
        "redis+sentinel://:hunter2@a:26379,b:26379/mymaster/0",
        "rediss+sentinel://a/mymaster",
        "redis-sentinel://hunter2@a:26379,b:26379/0#mymaster",
        "sentinel://:hunter2@a:26379;sentinel://b:26379",
        "redis://:hunter2@a:26379?master_name=mymaster&addr=b:26379",
        "redis://a:26379,b:26379?sentinelMasterId=mymaster",
        "a:26379,b:26379,serviceName=mymaster,password=hunter2",
        "sentinel:mymaster@a:26379,b:26379",
        "redis:?host[a:26379]&host[b:26379]&redis_sentinel=mymaster",
        "redis:hunter2@?host[a:26379]&host[b:26379]&sentinel_master=mymaster",
        "rediss://hunter2@a:26379?redis_sentinel=mymaster",
    ] {
        let addrs = load(&format!("[lock.redis]\naddrs = [{text:?}]")).unwrap_err().to_string();
        assert_advice(&[&errors(text)[..], &[addrs]].concat(), "masterName = \"NAME\" in [lock.redis]");
    }
    for list in ["sentinel:6379", "sentinel-1,redis://u:p@b", "redis://:a&sentinel=b@sentinel"] {
        Config::from_nodes(list, "--nodes").unwrap();
    }
}

#[test]
fn hosts_of_symfony_lead_to_a_quorum_or_a_cluster() {
    for text in ["redis:?host[a:1]&host[b:1]", "redis://hunter2@?host[a:1]&host[b:1]&redis_cluster=1"] {
        assert_advice(&errors(text), "one URL for each host, as separate nodes");
        assert_advice(&errors(text), "For a Redis Cluster, write their addresses as addrs");
    }
}

#[test]
fn advice_for_a_connection_string_keeps_every_server() {
    let text = "a:1, b:2,c,password=hunter2,abortConnect=false";
    let urls = "redis://:PASSWORD@a:1,redis://:PASSWORD@b:2,redis://:PASSWORD@c:6379";

    let addrs = load(&format!("[lock.redis]\naddrs = [{text:?}]")).unwrap_err().to_string();
    assert_advice(&[&errors(text)[..], &[addrs]].concat(), &format!("write {urls} as separate nodes"));

    assert_eq!(Config::from_nodes(urls, "--nodes").unwrap().nodes.len(), 3);
    load_with_prefix("[lock.redis]\naddrs = ['a:1', 'b:2', 'c']\nrestartGuard = false").unwrap();
}

#[test]
fn server_after_a_password_is_counted_but_not_shown() {
    assert_advice(&errors("a:1,password=x,hunter2:7"), "redis://:PASSWORD@a:1,redis://:PASSWORD@HOST:6379 ");
}
