//! Sets up, empties and replaces nodes with the code blocks of `docs/operations.md`, with TLS and
//! host names.
//!
//! A machine is a folder and a loopback address. The test plays systemd, and a private `/etc/hosts`
//! plays the DNS.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use redlock::testing::servers::{free_port, redis_program};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::page;
use crate::support::{Finished, PATIENCE, Process, command, deploy, eventually, finish, read, shell};

const HOSTS: [&str; 3] = ["redis-1.example.com", "redis-2.example.com", "redis-3.example.com"];
/// The defaults of Debian's `redis.conf` that the shipped file must override.
const PACKAGED: &str =
    "bind 127.0.0.1\nprotected-mode yes\nappendonly no\nappendfsync everysec\naof-load-truncated yes\n";
/// The shortest quarantine that the default TTL allows, and limits that a busy machine keeps.
const LIMITS: &str = "maxExpiration = '10s'\nnodeTimeout = '3s'\nconnectTimeout = '20s'";

/// The operator's folder, which is also that of the clients.
struct Site {
    folder: TempDir,
    port: u16,
}

impl Site {
    fn new() -> Self {
        // The folder's path replaces paths in the manual's commands, which have no quotes.
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let site = Self { folder, port: free_port("127.0.0.1").unwrap() };
        fs::copy(deploy("redlock.conf"), site.path("redlock.conf")).unwrap();
        fs::write(site.path("group"), "redis:x:0:\n").unwrap();
        fs::write(site.path("nsswitch.conf"), "group: files\nhosts: files\n").unwrap();
        site.set_dns(&[]);
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn block(&self, start: &str) -> String {
        page::block("operations.md", start).replace("6379", &self.port.to_string())
    }

    fn set_dns(&self, machines: &[Machine<'_>]) {
        let lines = machines.iter().zip(HOSTS).map(|(machine, host)| format!("{} {host}\n", machine.address));
        fs::write(self.path("hosts"), lines.collect::<String>()).unwrap();
    }

    /// A shell that knows the host names and the group `redis`. Its processes end with it.
    fn shell(&self, script: &str) -> Command {
        let unshare =
            r#"exec unshare --user --map-root-user --pid --fork --kill-child --mount-proc sh -ec "$0""#;
        let mut shell = shell(unshare, self.folder.path());
        shell.arg(format!(
            "for file in hosts group nsswitch.conf; do mount --bind $file /etc/$file; done\n{script}"
        ));
        shell.env("REDLOCK_CONFIG", self.path("lock.toml"));
        shell
    }

    #[track_caller]
    fn run(&self, script: &str) -> Finished {
        finish(self.shell(script)).exits(0)
    }

    /// Runs a Redis command on the first host, as the runbook does.
    fn admin(&self, command: &str) -> Finished {
        let line = page::block("runbook.md", "redis-cli --tls").replace("6379", &self.port.to_string());
        self.run(&(line.replace("COMMAND", command) + " <admin-password"))
    }
}

struct Machine<'a> {
    site: &'a Site,
    address: String,
    server: Option<Process>,
}

impl<'a> Machine<'a> {
    /// Installs Redis, and runs the step "Start the servers" in the folder of this host.
    fn set_up(site: &'a Site, number: usize, host: &str) -> Self {
        let mut machine = Self { site, address: format!("127.0.0.{}", number + 2), server: None };
        site.run(&machine.localize(&format!(
            "mkdir -p /etc/redis /var/lib/redis; echo '{PACKAGED}dir /var/lib/redis' >/etc/redis/redis.conf"
        )));
        machine.run(&format!("cd {host}\n{}", site.block("sudo install")));
        machine
    }

    /// Moves the absolute paths of a text into this machine's folder.
    fn localize(&self, text: &str) -> String {
        let root = self.site.path(&self.address).display().to_string();
        text.replace("/etc/redis", &format!("{root}/settings"))
            .replace("/var/lib/redis", &format!("{root}/data"))
    }

    fn run(&mut self, script: &str) {
        let functions = r#"sudo() { "$@"; }; systemctl() { echo "systemctl $*"; read -r _; }"#;
        let mut script = Process::start(self.site.shell(&format!("{functions}\n{}", self.localize(script))));
        while let Some(line) = script.try_line().unwrap() {
            match line.trim_end().strip_prefix("systemctl ") {
                Some("stop redis-server" | "mask --now redis-server") => self.stop(),
                Some("start redis-server" | "restart redis-server") => self.restart(),
                Some(other) => panic!("unknown command: systemctl {other}"),
                None => continue,
            }
            script.say("done");
        }
        script.finish().exits(0);
    }

    fn stop(&mut self) {
        if let Some(server) = self.server.take() {
            server.signal(Signal::TERM);
            server.finish().exits(0);
        }
    }

    fn restart(&mut self) {
        self.stop();
        let (included, port) = (PathBuf::from(self.localize("/etc/redis/redlock.conf")), self.site.port);
        let settings = self.localize(&read(&included)).replace("port 6379\n", &format!("port {port}\n"));
        fs::write(included, settings).unwrap();
        let arguments = [&self.localize("/etc/redis/redis.conf"), "--bind", &self.address];
        let mut redis = command(redis_program().unwrap());
        redis.args(arguments);
        let server = self.server.insert(Process::start_server(redis));
        eventually("the server starts", || {
            assert!(server.is_running(), "{}{}", server.stdout(), server.stderr());
            TcpStream::connect((&*self.address, port)).is_ok()
        });
    }
}

#[test]
#[ignore = "second tier: needs openssl, and real time for three quarantines"]
pub(crate) fn leader_survives_maintenance_in_pid_namespace() {
    let site = Site::new();
    site.run(&site.block("openssl rand"));
    let mut machines = [0, 1, 2].map(|number| Machine::set_up(&site, number, HOSTS[number]));
    site.set_dns(&machines);
    fs::write(site.path("lock.toml"), format!("{}\n{LIMITS}\n", site.block("[lock.redlock]"))).unwrap();
    // The README has set this variable.
    let mut check = site.shell(&site.block("unset REDLOCK_NODES"));
    let check = finish(check.env_remove("REDLOCK_CONFIG").env("REDLOCK_NODES", "127.0.0.1:7001")).exits(0);
    check.prints("encrypted").prints("grants at once after a restart").prints("Tried: a lock was taken");
    site.run(&site.block("report=$("));
    assert!(!read(site.path(HOSTS[0]).join("redlock.conf")).contains("CHANGE-ME"));

    let mut leader = Process::start(site.shell("exec redlock elect leader -- sh -c 'echo leads; read go'"));
    assert_eq!(leader.line(), "leads");

    // The second step can be repeated, and keeps the data.
    site.admin("SET canary alive").prints("OK");
    machines[0].run(&format!("cd {}\n{}", HOSTS[0], site.block("sudo install")));
    site.run("redlock wait");
    site.admin("GET canary").prints("alive");

    machines[0].run(&site.block("sudo systemctl stop"));
    site.run("redlock wait");
    assert!(!site.admin("GET canary").stdout.contains("alive"));

    let retire = page::code("operations.md").into_iter().find(|code| code.contains("systemctl mask"));
    machines[1].run(&retire.unwrap());
    machines[1] = Machine::set_up(&site, 3, HOSTS[1]);
    site.set_dns(&machines);
    site.run("redlock wait");

    // Only the emptied and the new server remain. Both must confirm the leader's resignation.
    machines[2].stop();
    site.run(&format!("redlock run -w {PATIENCE} job true"));
    leader.say("go");
    let ended = leader.finish().exits(0);
    assert_eq!((&*ended.stdout, &*ended.stderr), ("", ""));
}
