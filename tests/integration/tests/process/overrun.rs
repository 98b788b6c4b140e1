//! `Election::abort_on_overrun`.

use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;
use std::{env, thread};

use futures::executor::block_on;
use redlock::testing::servers::RedisServer;
use redlock_testkit::child::Process;
use redlock_testkit::support::{LIMIT, patient};
use redlock_testkit::this_test;
use rustix::process::{Resource, Rlimit, setrlimit};

const NODE: &str = "OVERRUN_NODE";

#[test]
fn overrun_aborts_the_process() {
    if let Ok(url) = env::var(NODE) {
        setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
        let locks = block_on(patient().nodes([url]).ttl(Duration::from_secs(1)).init()).unwrap();
        let election = locks.election("leader").abort_on_overrun();
        let _leadership = block_on(election.campaign()).unwrap();
        println!("leading");
        // Stands for work that blocks its thread.
        return thread::sleep(LIMIT);
    }
    let server = RedisServer::start().unwrap();
    let mut leader = Process::start(this_test().env(NODE, server.url()));
    leader.wait_for_stdout("leading");
    server.kill();
    assert_eq!(leader.wait().signal(), Some(libc::SIGABRT));
}
