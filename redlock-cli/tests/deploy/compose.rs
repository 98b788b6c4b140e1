//! The local servers of the compose file and the README. Tests give them free ports.

use std::fs;
use std::net::TcpStream;

use crate::docker::{Sandbox, docker};
use crate::page;
use crate::support::{CleanUp, PATIENCE, Ports, eventually, finish, instructions, read, root, shell};

#[test]
#[ignore = "second tier: needs a Docker engine and Docker Compose"]
fn instructions_work_with_compose_in_containers() {
    let sandbox = Sandbox::new();
    let file = Ports::<3>::new().insert(&read(root().join("docker-compose.yml")));
    let file = file.replace("redis:7-alpine", &sandbox.redis_image());
    let file = file.replace("name: redlock\n", &format!("name: {}\n", sandbox.name));
    fs::write(sandbox.folder().join("docker-compose.yml"), &file).unwrap();
    let has_plugin = docker(&["compose", "version"]).code == Some(0);
    let adapt = |script: &str| {
        let script = script.replace("redlock wait", &format!("redlock wait --timeout {PATIENCE}"));
        if has_plugin { script } else { script.replace("docker compose", "docker-compose") }
    };
    let _down = CleanUp::new(&adapt("docker compose down --volumes"), sandbox.folder());
    finish(shell(&adapt(&instructions(&file).join("\n")), sandbox.folder()))
        .exits(0)
        .prints("one at a time\n")
        .prints("after the restart\n");
}

#[test]
fn servers_of_the_guide_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let ports = Ports::<3>::new();
    let run = |script: &str| finish(shell(&ports.insert(script), folder.path())).exits(0);
    let servers = page::block("guide.md", "docker compose up");
    let (with_docker, servers) = servers.split_once("\n# or\n").unwrap();
    let lines = page::block("guide.md", "cargo install --path redlock-cli");
    let lines: Vec<&str> = lines.lines().filter(|line| !line.starts_with("cargo ")).collect();
    let compose = read(root().join("docker-compose.yml"));
    assert_eq!([with_docker, lines[0]], instructions(&compose)[..2]);

    let shutdown = "for port in 7001 7002 7003; do redis-cli -p $port shutdown nosave || true; done";
    let _stop = CleanUp::new(&ports.insert(shutdown), folder.path());
    let start = || {
        // Newer versions of Redis exit if the locale is not installed, as after SSH to a new
        // machine.
        run(&format!("export LANG=xx_XX.UTF-8\n{servers}"));
        for port in ports.0 {
            eventually("the server starts", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        }
    };
    start();
    run(&lines.join("\n")).prints("one at a time");
    run(shutdown);
    for port in ports.0 {
        eventually("the server ends", || TcpStream::connect(("127.0.0.1", port)).is_err());
    }
    start();
    run(&format!("{}\nredlock run -w {PATIENCE} nightly -- true", lines[0]));
}
