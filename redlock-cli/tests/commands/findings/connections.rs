//! Servers at or near their connection limit.

use std::net::TcpStream;

use redlock::testing::servers::{RedisCluster, RedisServer};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{Certificates, steady_cluster};

use super::run;
use crate::support::{eventually, info_number, set};

on_every_redis!(full_tls_server_names_its_limit);

/// Opens connections, and returns once the server has accepted them.
fn occupy(server: &RedisServer, count: u64) -> Vec<TcpStream> {
    let connections = (0..count).map(|_| TcpStream::connect(server.address()).unwrap()).collect();
    eventually("all are accepted", || info_number(server, "connected_clients") > count);
    connections
}

fn trusting(certificates: &Certificates) -> String {
    format!("caFile = {:?}", certificates.text("ca.crt"))
}

fn full_tls_server_names_its_limit(redis: RedisKind) {
    let certificates = Certificates::new();
    let server = redis.options().tls(certificates.server(false)).start().unwrap();
    let url = server.tls_url().unwrap();

    let _occupants = occupy(&server, 2);
    set(&server, "maxclients", "2");

    // A Cluster's seeds are dialled in another way.
    for kind in ["cluster = false", "cluster = true"] {
        let settings = format!("{}\n{kind}", trusting(&certificates));
        run(&url, &settings, &["run", "-n", "job", "true"]).exits(69).reports("maxclients");
        run(&url, &settings, &["doctor"]).exits(69).prints("maxclients");
    }
}

#[test]
fn untrusted_certificate_is_not_blamed_on_the_limit() {
    let certificates = Certificates::new();
    let others = Certificates::new();
    let server = RedisServer::options().tls(certificates.server(false)).start().unwrap();

    let report = run(&server.tls_url().unwrap(), &trusting(&others), &["doctor"]);

    let report = report.exits(78).prints("not trusted here");
    assert!(!report.stdout.contains("maxclients"), "{report}");
}

/// With these clients and that of `doctor`, a server uses about 80 % of its connections.
fn occupy_most(server: &RedisServer) -> Vec<TcpStream> {
    set(server, "maxclients", "30");
    occupy(server, 23)
}

#[test]
fn links_of_a_cluster_count_towards_the_limit() {
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let master = cluster.master(0);

    let _occupants = occupy_most(master);

    assert_eq!(info_number(master, "cluster_connections"), 4);
    run(&master.admin_url(), "cluster = true", &["doctor"]).prints("of 30 connections");
}

#[test]
fn same_clients_leave_room_outside_a_cluster() {
    let server = RedisServer::start().unwrap();

    let _occupants = occupy_most(&server);

    let report = run(&server.admin_url(), "", &["doctor"]).prints("Locks work");
    assert!(!report.stdout.contains("of 30 connections"), "{report}");
}
