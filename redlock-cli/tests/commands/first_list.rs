//! The first command has a wrong list of nodes. After the correction, the commands name a remedy
//! that works.

use redlock::testing::servers::{MemcachedServer, RedisFleet};

use crate::support::{Finished, Process, at, finish, fleet, on};

const REMEDY: &str = "stop all clients and run `redlock init`";
const NOT_A_MEMBER: &str = "it is not a member";
const JOB: [&str; 4] = ["run", "-n", "job", "true"];

#[derive(Debug, Clone, Copy)]
enum Mistake {
    ClosedPort,
    OtherHostName,
    ForgottenServer,
    ExtraServer,
}

impl Mistake {
    /// The wrong list. The first three URLs are the right one, and the server of the fourth is
    /// stopped.
    fn list(self, urls: &[String]) -> Vec<String> {
        let mut list = urls[..2].to_vec();
        match self {
            Self::ClosedPort => list.push(urls[3].clone()),
            Self::OtherHostName => list.push(urls[2].replace("127.0.0.1", "localhost")),
            Self::ForgottenServer => {}
            Self::ExtraServer => list.extend_from_slice(&urls[2..]),
        }
        list
    }

    fn assert_remedy_on_each_store(self) {
        let redis = RedisFleet::start(4).unwrap();
        redis.server(3).kill();
        self.assert_remedy(&redis.urls());

        let memcached = [(); 4].map(|()| MemcachedServer::start().unwrap());
        memcached[3].kill();
        self.assert_remedy(&memcached.each_ref().map(MemcachedServer::url));
    }

    fn assert_remedy(self, urls: &[String]) {
        finish(at(&self.list(urls), &JOB)).exits(69);

        let corrected = &urls[..3];
        finish(at(corrected, &JOB)).reports(REMEDY);
        finish(at(corrected, &["doctor"])).prints(REMEDY);

        follow_remedy(corrected);
    }
}

fn follow_remedy(urls: &[String]) {
    finish(at(urls, &["init", "--yes"])).exits(0);
    finish(at(urls, &["wait", "--timeout", "20"])).exits(0).prints("3 of 3");
    assert_eq!(finish(at(urls, &["run", "job", "true"])).exits(0).stderr, "");
}

#[track_caller]
fn assert_reported_once(ran: &Finished) {
    assert_eq!(ran.stderr.matches(NOT_A_MEMBER).count(), 1, "{ran}");
}

#[test]
fn mistyped_port_has_a_remedy() {
    Mistake::ClosedPort.assert_remedy_on_each_store();
}

#[test]
fn other_host_name_has_a_remedy() {
    Mistake::OtherHostName.assert_remedy_on_each_store();
}

#[test]
fn forgotten_server_has_a_remedy() {
    Mistake::ForgottenServer.assert_remedy_on_each_store();
}

#[test]
fn extra_server_has_a_remedy() {
    Mistake::ExtraServer.assert_remedy_on_each_store();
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
    faulty.command(&["CONFIG", "SET", "maxmemory", "100mb"]).unwrap();
    faulty.command(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]).unwrap();
    assert_warns("allkeys-lru");
}
