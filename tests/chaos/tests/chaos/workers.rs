//! No worker outlives the process or the pool that started it.

use std::fs;
use std::path::Path;
use std::process::Command;

use redlock::testing::servers::RedisServer;
use redlock_chaos::fault::ClientControl as _;
use redlock_chaos::worker::{Habit, Options, WorkerPool};
use redlock_testkit::child::{Process, state};
use redlock_testkit::support::eventually;

const TOOL: &str = env!("CARGO_BIN_EXE_redlock-chaos");

fn options(server: &RedisServer, client: usize) -> Options {
    let config = server.directory().join("lock.toml");
    fs::write(&config, format!("[lock.redlock]\nnodes = [{:?}]\nrestartGuard = false\n", server.url()))
        .unwrap();
    Options {
        client,
        config,
        history: server.directory().join(format!("client-{client}.jsonl")),
        seed: client as u64,
        names: 1,
        tasks: 1,
        resource: None,
        without: None,
        stands: false,
        owns: false,
        habit: Habit::Mixed,
    }
}

fn await_work(options: &Options) {
    eventually("the worker asks for a lock", || {
        fs::read_to_string(&options.history).is_ok_and(|history| history.contains("wants"))
    });
}

#[test]
fn a_worker_ends_when_its_stdin_ends() {
    let server = RedisServer::start().unwrap();
    let options = options(&server, 0);
    let mut worker = Process::start(Command::new(TOOL).arg("worker").args(options.arguments()));
    await_work(&options);
    // The system does this when the parent is killed.
    worker.close_stdin();
    assert!(!worker.wait().success(), "the run was not over");
}

#[test]
fn a_dropped_pool_leaves_no_running_or_paused_process() {
    let server = RedisServer::start().unwrap();
    let clients = [0, 1].map(|client| options(&server, client));
    let pool = WorkerPool::start(Path::new(TOOL), clients.to_vec()).unwrap();
    clients.iter().for_each(await_work);
    pool.pause(0).unwrap();
    let pids = pool.pids();
    drop(pool);
    assert_eq!(pids.iter().map(state).collect::<Vec<_>>(), [None, None]);
}
