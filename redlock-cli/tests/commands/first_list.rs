//! The first command has a wrong list of nodes. After the correction, the commands name a remedy
//! that works.

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};
use redlock_testkit::servers::Server;

use crate::support::{Finished, Process, at, evict, finish, fleet, on};

const REMEDY: &str = "stop all clients and run `redlock init`";
const NOT_A_MEMBER: &str = "it is not a member";
const JOB: [&str; 4] = ["run", "-n", "job", "true"];

fn follow_remedy(urls: &[String]) {
    finish(at(urls, &["init", "--yes"])).exits(0);
    finish(at(urls, &["wait", "--timeout", "20"])).exits(0).prints("3 of 3");
    assert_eq!(finish(at(urls, &["run", "job", "true"])).exits(0).stderr, "");
}

#[track_caller]
fn assert_reported_once(ran: &Finished) {
    assert_eq!(ran.stderr.matches(NOT_A_MEMBER).count(), 1, "{ran}");
}

/// The first three servers are the right list, and the fourth is stopped.
fn assert_each_mistake_has_a_remedy<S: Server>(start: fn() -> S, url: fn(&S) -> String) {
    /// Returns the end of a wrong list.
    type Mistake = fn(&[String]) -> Vec<String>;

    let mistakes: [Mistake; 4] = [
        |urls| vec![urls[3].clone()],
        |urls| vec![urls[2].replace("127.0.0.1", "localhost")],
        |_| Vec::new(),
        |urls| urls[2..].to_vec(),
    ];

    for mistake in mistakes {
        let servers = [(); 4].map(|()| start());
        servers[3].kill();
        let urls = servers.each_ref().map(url);
        finish(at(&[&urls[..2], &mistake(&urls)].concat(), &JOB)).exits(69);

        let corrected = &urls[..3];
        finish(at(corrected, &JOB)).reports(REMEDY);
        finish(at(corrected, &["doctor"])).prints(REMEDY);
        follow_remedy(corrected);
    }
}

#[test]
fn wrong_port_name_or_number_of_servers_has_a_remedy() {
    assert_each_mistake_has_a_remedy(|| RedisServer::start().unwrap(), RedisServer::url);
    assert_each_mistake_has_a_remedy(|| MemcachedServer::start().unwrap(), MemcachedServer::url);
}

#[test]
fn successful_command_warns_once_of_a_server_without_a_vote() {
    let servers = RedisFleet::start(4).unwrap();
    let urls = servers.urls();
    finish(at(&urls[1..], &["init", "--yes"])).exits(0);

    let corrected = &urls[..3];
    for arguments in [&["run"][..], &["elect"], &["run", "--log", "json"]] {
        let ran = finish(at(corrected, arguments).args(["job", "true"])).exits(0).reports(REMEDY);
        let ran = ran.reports(&servers.server(0).address()).reports(&servers.server(3).address());
        assert_reported_once(&ran);
    }

    follow_remedy(corrected);
}

#[test]
fn refused_start_does_not_repeat_the_warning() {
    let servers = RedisFleet::start(2).unwrap();
    finish(at(&servers.urls()[..1], &["init", "--yes"])).exits(0);

    assert_reported_once(&finish(on(&servers, &JOB)).exits(78));
}

#[test]
fn stopped_or_restarted_member_causes_no_output() {
    let fleet = fleet(3);

    fleet.server(2).kill();
    assert_eq!(finish(on(&fleet, &["run", "job", "true"])).exits(0).stderr, "");

    fleet.server(2).restart().unwrap();
    assert_eq!(finish(on(&fleet, &["run", "job", "true"])).exits(0).stderr, "");
}

#[test]
fn misconfigured_member_causes_one_warning() {
    let fleet = fleet(3);
    let faulty = fleet.server(2);
    let assert_warns = |fault| {
        // The job must outlast the checks of a server that replies after the start.
        let mut job = Process::start(on(&fleet, &["run", "job", "head", "-n", "1"]));
        job.wait_for_stderr(fault);
        job.say("");

        let ran = job.finish().exits(0).reports(&format!("warning: {} does not vote", faulty.address()));
        assert_eq!(ran.stderr.lines().count(), 1, "{ran}");
    };

    faulty.command(&["ACL", "SETUSER", "locker", "-pexpire"]).unwrap();
    assert_warns("+pexpire");

    faulty.command(&["ACL", "SETUSER", "locker", "+pexpire"]).unwrap();
    evict(faulty);
    assert_warns("allkeys-lru");

    faulty.command(&["ACL", "SETUSER", "locker", "resetpass", ">another"]).unwrap();
    finish(on(&fleet, &["run", "job", "true"])).exits(0);
    finish(on(&fleet, &["doctor", "--fail-on", "error"])).exits(1).prints("WRONGPASS");
}
