//! A server without a valid marker becomes a member only at an address in the roster.

use std::process::Command;

use futures::executor::block_on;
use redlock::LocksBuilder;
use redlock::node::MemoryStatus;
use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::rivals::builder_of;
use redlock_testkit::support::{LONG, eventually};

use super::aof::durable;
use super::{MARKER, MAX_TTL, builder, connect, is_admitted, start};

pub(super) const ROSTER: &str = "#redlock:aux:roster";

pub(super) fn roster(server: &RedisServer) -> String {
    server.command(&["GET", ROSTER]).unwrap().text().unwrap_or_default().to_owned()
}

pub(super) fn urls(fleet: &RedisFleet, nodes: &[usize]) -> Vec<String> {
    nodes.iter().map(|&node| fleet.server(node).url()).collect()
}

fn is_marked(server: &RedisServer) -> bool {
    server.command(&["EXISTS", MARKER]).unwrap().integer() == Some(1)
}

fn advises_nodes(client: &LocksBuilder, address: &str) -> bool {
    let report = block_on(client.preflight(&block_on(client.look()).unwrap())).unwrap();
    let mut findings = report.findings().iter().map(ToString::to_string);
    findings.any(|finding| finding.starts_with(address) && finding.contains("redlock nodes"))
}

#[test]
fn edited_address_is_reported_and_left_alone() {
    let fleet = start(4);
    block_on(builder_of(urls(&fleet, &[0, 1, 2]), MAX_TTL).init()).unwrap();
    let edited = builder_of(urls(&fleet, &[0, 1, 3]), MAX_TTL);
    let locks = block_on(edited.clone().build()).unwrap();
    eventually("preflight names the command", || advises_nodes(&edited, &fleet.server(3).address()));
    let view = block_on(edited.view(&[])).unwrap();
    assert!(view.readiness.obstacles.iter().any(|one| one.to_string().contains("redlock nodes")));
    // The members still return from a restart.
    fleet.server(0).restart().unwrap();
    eventually("the restarted member is admitted", || is_marked(fleet.server(0)) && is_admitted(&locks, 0));
    assert_eq!(fleet.server(3).keys().unwrap(), Vec::<String>::new());
}

#[test]
fn init_accepts_an_edited_list() {
    let fleet = start(4);
    block_on(builder_of(urls(&fleet, &[0, 1, 2]), MAX_TTL).init()).unwrap();
    let locks = block_on(builder_of(urls(&fleet, &[0, 1, 3]), MAX_TTL).init()).unwrap();
    assert!(is_admitted(&locks, 2));
    let stored = roster(fleet.server(0));
    assert!(stored.contains(&fleet.server(3).address()) && !stored.contains(&fleet.server(2).address()));
}

#[test]
fn renamed_member_returns_from_a_restart() {
    let fleet = start(3);
    drop(connect(&fleet));
    let mut renamed = fleet.urls();
    renamed[2] = renamed[2].replace("127.0.0.1", "localhost");
    let locks = block_on(builder_of(renamed, MAX_TTL).build()).unwrap();
    eventually("the roster has the name", || roster(fleet.server(0)).contains("localhost"));
    fleet.server(2).restart().unwrap();
    eventually("it is admitted", || is_marked(fleet.server(2)) && is_admitted(&locks, 2));
    assert!(roster(fleet.server(2)).contains("localhost"));
}

#[test]
fn missing_or_damaged_roster_is_rewritten() {
    let fleet = start(3);
    drop(connect(&fleet));
    let whole = roster(fleet.server(0));
    // A stored fleet may have none.
    fleet.iter().for_each(|server| drop(server.command(&["DEL", ROSTER]).unwrap()));
    fleet.server(1).command(&["SET", ROSTER, "1 \u{1b}[2J"]).unwrap();
    fleet.server(2).command(&["RPUSH", ROSTER, "x"]).unwrap();
    let _locks = block_on(builder(&fleet).build()).unwrap();
    eventually("every node has the roster", || fleet.iter().all(|server| roster(server) == whole));
}

#[test]
fn roster_of_a_later_version_is_left_alone() {
    let fleet = start(3);
    fleet.server(0).command(&["SET", ROSTER, "2 later"]).unwrap();
    assert!(is_admitted(&connect(&fleet), 0));
    assert_eq!(roster(fleet.server(0)), "2 later");
}

#[test]
fn copied_aof_makes_no_member() {
    let fleet = RedisFleet::start_with(4, &durable(RedisKind::Installed)).unwrap();
    let client = |nodes: &[usize]| builder_of(urls(&fleet, nodes), LONG).trust_aof(true);
    let _members = block_on(client(&[0, 1, 2]).init()).unwrap();
    let (member, copy) = (fleet.server(2), fleet.server(3));
    copy.kill();
    let logs = member.directory().read_dir().unwrap().map(|entry| entry.unwrap().path());
    for log in logs.filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("appendonly")) {
        assert!(Command::new("cp").arg("-r").arg(log).arg(copy.directory()).status().unwrap().success());
    }
    copy.restart().unwrap();
    assert!(is_marked(copy));
    let edited = block_on(client(&[0, 1, 3]).build()).unwrap();
    eventually("preflight names the command", || advises_nodes(&client(&[0, 1, 3]), &copy.address()));
    assert!(matches!(edited.nodes()[2].memory_status(), MemoryStatus::Unmarked(Some(_))));
}
