//! "Setting up" of `docs/operations.md`, from its code blocks alone.

use std::fs;
use std::net::TcpStream;

use redlock::testing::servers::free_port;

use crate::page;
use crate::support::{Process, command, eventually, finish, shell};

#[test]
#[ignore = "second tier: needs real time, for a quarantine and the default timeouts"]
fn steps_lead_to_a_lock() {
    let folder = tempfile::tempdir().unwrap();
    let settings = page::block("operations.md", "maxmemory-policy");
    let mut configuration = page::block("operations.md", "[lock.redlock]");
    let _servers = ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(|host| {
        let (port, data) = (free_port("127.0.0.1").unwrap(), folder.path().join(host));
        fs::create_dir(&data).unwrap();
        fs::write(data.join("redis.conf"), format!("bind 127.0.0.1\nport {port}\n{settings}\n")).unwrap();
        let server = Process::start(command("redis-server").arg("redis.conf").current_dir(data));
        eventually("the server starts", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        let sample = format!("{host}:6379");
        assert!(configuration.contains(&sample), "{configuration}");
        configuration = configuration.replace(&sample, &format!("127.0.0.1:{port}"));
        server
    });
    // The shortest quarantine that the default TTL allows.
    fs::write(folder.path().join("lock.toml"), configuration + "\nmaxExpiration = '10s'\n").unwrap();

    finish(shell(&page::block("operations.md", "export REDLOCK_CONFIG"), folder.path()))
        .exits(0)
        .prints("grants at once after a restart")
        .prints("Tried: a lock was taken");
}
