//! Redis servers as the shipped manifest configures them, with or without its persistence.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer, redis_program};
use redlock::{Locks, LocksBuilder};
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::servers::Server;
use tempfile::TempDir;

use super::manifest::Manifest;
use super::servers::{NODES, Servers, until, with_ttl};
use crate::Result;
use crate::lines::PATIENCE;

/// The name and the password of a user that only the benchmark has.
const OPERATOR: &str = "benchmark";
/// The link to the program that the servers run.
const PROGRAM: &str = "redis-server";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Persistence {
    /// As in the manifest. Clients have `trustAof`.
    Shipped,
    Off,
}

pub(super) struct Redis {
    fleet: RedisFleet,
    persistence: Persistence,
    ttl: Option<Duration>,
    directory: TempDir,
}

impl Redis {
    pub(super) fn start(persistence: Persistence, ttl: Option<Duration>) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let (program, file) = (directory.path().join(PROGRAM), directory.path().join("shipped.conf"));
        symlink(redis_program()?, &program)?;
        let Manifest { mut directives, rights } = Manifest::read()?;
        directives.push(format!("user {OPERATOR} on >{OPERATOR} +ping +@connection"));
        if persistence == Persistence::Off {
            directives.push("appendonly no".to_owned());
        }
        fs::write(&file, directives.join("\n") + "\n")?;
        let options =
            RedisServer::options().program(program).rights(rights).arg("--include", file.to_string_lossy());
        Ok(Self { fleet: RedisFleet::start_with(NODES, &options)?, persistence, ttl, directory })
    }

    /// Sends a command without arguments that need quotes, and returns the raw reply.
    fn command(&self, node: usize, command: &str) -> Result<String> {
        let mut stream = TcpStream::connect(self.fleet.server(node).address())?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("AUTH {OPERATOR} {OPERATOR}\r\n{command}\r\nQUIT\r\n").as_bytes())?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply)?;
        Ok(reply)
    }
}

impl Servers for Redis {
    fn builder(&self) -> LocksBuilder {
        let builder =
            Locks::builder().nodes(self.fleet.urls()).trust_aof(self.persistence == Persistence::Shipped);
        with_ttl(builder, self.ttl)
    }

    fn server(&self, node: usize) -> &dyn Server {
        self.fleet.server(node)
    }

    /// Uses a thread for each node, because the launch of a Redis server blocks.
    fn launch(&self, nodes: &[usize]) -> Result<()> {
        let launch = |node: usize| {
            self.fleet.server(node).restart()?;
            until("the server answers PING", || Ok(self.command(node, "PING")?.contains("+PONG")))
        };
        thread::scope(|scope| {
            let starting: Vec<_> = nodes.iter().map(|&node| scope.spawn(move || launch(node))).collect();
            starting.into_iter().try_for_each(|start| start.join().map_err(|_| "a start has panicked")?)
        })
    }

    fn install(&self, program: &Path) -> Result<()> {
        let link = self.directory.path().join(PROGRAM);
        fs::remove_file(&link)?;
        Ok(symlink(program, link)?)
    }

    fn wait(&self, command: &Path) -> Result<()> {
        let duration = |duration| humantime::format_duration(duration).to_string().replace(' ', "");
        let mut config = format!("[lock.redlock]\nnodes = {:?}\n", self.fleet.urls());
        if let Some(ttl) = self.ttl {
            let (ttl, timeout) = (duration(ttl), duration(ttl / 2));
            config += &format!("expiration = {ttl:?}\nmaxExpiration = {ttl:?}\nnodeTimeout = {timeout:?}\n");
        }
        let file = self.directory.path().join("clients.toml");
        fs::write(&file, config)?;
        let output = Command::new(command)
            .args(["wait", "--timeout", &duration(PATIENCE), "--config"])
            .arg(file)
            .output()?;
        if !output.status.success() {
            return Err(format!(
                "redlock wait: {}: {}",
                output.status,
                String::from_utf8_lossy(&output.stderr)
            )
            .into());
        }
        Ok(())
    }
}

/// A later version of the machine's server.
#[derive(Clone)]
pub(super) struct Upgrade {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) program: PathBuf,
}

impl Upgrade {
    pub(super) fn find() -> Result<Self> {
        let (product, from) = version(&redis_program()?)?;
        let kind = if product == "Valkey" { RedisKind::Valkey9_1 } else { RedisKind::Redis8_8 };
        let program = kind.pinned_program().filter(|program| program.exists());
        let program = program.ok_or("`.ci/redis-servers` installs the later version")?;
        let (_, to) = version(&program)?;
        let numbers =
            |version: &str| version.split('.').map_while(|number| number.parse().ok()).collect::<Vec<u32>>();
        if numbers(&from) >= numbers(&to) {
            return Err(format!("the machine's server is not older than {to}").into());
        }
        Ok(Self { from, to, program })
    }
}

/// The product and the version in "Redis server v=7.0.15 ...".
fn version(program: &Path) -> Result<(String, String)> {
    let text = String::from_utf8(Command::new(program).arg("--version").output()?.stdout)?;
    let mut words = text.split_whitespace();
    let found = words.next().zip(words.find_map(|word| word.strip_prefix("v=")));
    let (product, version) = found.ok_or(format!("{} tells no version", program.display()))?;
    Ok((product.to_owned(), version.to_owned()))
}
