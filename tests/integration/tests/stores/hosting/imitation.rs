//! A real Redis behind a proxy that applies the restrictions of a service.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures::executor::block_on;
use redlock::Protections;
use redlock::backend::redis::{RedisConfig, RedisNode};
use redlock::node::Node;
use redlock::testing::conformance::{self, Report, Subject};
use redlock::testing::real_env;
use redlock::testing::servers::{RedisCluster, RedisServer, Reply};
use redlock_testkit::hostile::{HostileServer, Request, Treatment};
use redlock_testkit::support::redis_config;

/// How a service differs from Redis. Scripts must declare their keys on all of them.
#[derive(Clone, Copy)]
pub(super) struct Service {
    pub(super) is_cluster: bool,
    /// A proxy that looks like one server, but refuses scripts with keys of several slots.
    pub(super) is_sharded: bool,
    pub(super) policy: &'static str,
    pub(super) unknown_commands: &'static [&'static str],
    /// Fields of INFO that are replaced or added. An empty value removes the field.
    pub(super) info: &'static [(&'static str, &'static str)],
    /// A command, or the library `cmsgpack`.
    pub(super) forbidden_in_scripts: &'static str,
    /// The Lua expression that scripts get as `redis.set_repl`.
    pub(super) set_repl: &'static str,
    pub(super) has_numeric_time: bool,
    /// SET lacks PXAT and GET, and HELLO needs a permission.
    pub(super) is_6_0: bool,
    /// Scripts are recorded by `record.lua` instead of being restricted.
    pub(super) is_recorded: bool,
}

pub(super) const REDIS: Service = Service {
    is_cluster: false,
    is_sharded: false,
    policy: "noeviction",
    unknown_commands: &[],
    info: &[],
    forbidden_in_scripts: "",
    set_repl: "redis.set_repl",
    has_numeric_time: false,
    is_6_0: false,
    is_recorded: false,
};

pub(super) const REDIS_6_0: Service = Service { info: &[("redis_version", "6.0.16")], is_6_0: true, ..REDIS };

enum Backing {
    Single(Box<RedisServer>),
    Cluster(Box<RedisCluster>),
}

impl Backing {
    fn server(&self) -> &RedisServer {
        match self {
            Self::Single(server) => server,
            Self::Cluster(cluster) => cluster.master(0),
        }
    }
}

pub(super) struct Imitation {
    pub(super) address: String,
    _proxy: HostileServer,
    backing: Arc<Backing>,
}

impl Imitation {
    /// The real server.
    pub(super) fn server(&self) -> &RedisServer {
        self.backing.server()
    }

    /// A node for the default user, with the restart guard.
    pub(super) fn config(&self) -> RedisConfig {
        let config = redis_config(&format!("redis://{}", self.address));
        config.restart_guard(true)
    }

    /// Runs the conformance suite.
    pub(super) fn conformance(&self) -> Report {
        let (config, env, backing) = (self.config(), real_env().unwrap(), Arc::clone(&self.backing));
        let subject = Subject::new(Arc::clone(&env), move |namespace| {
            RedisNode::start(config.clone().prefix(namespace), Arc::clone(&env), Protections::default())
                .unwrap()
        });
        conformance::run(&subject.forgetting(move || drop(backing.server().command(&["FLUSHDB"]).unwrap())))
    }
}

/// The hash of the changed script for each script that a client has loaded.
type Hashes = Mutex<HashMap<String, String>>;

impl Service {
    pub(super) fn start(self) -> Imitation {
        let options =
            RedisServer::options().arg("--maxmemory", "100mb").arg("--maxmemory-policy", self.policy);
        let backing = Arc::new(match self.is_cluster {
            true => Backing::Cluster(Box::new(RedisCluster::start_with(1, &options).unwrap())),
            false => Backing::Single(Box::new(options.start().unwrap())),
        });
        let proxy = HostileServer::before(backing.server());
        let port: u16 = proxy.url().rsplit(':').next().unwrap().parse().unwrap();
        let (weak, hashes) = (Arc::downgrade(&backing), Hashes::default());
        proxy.behave(move |request| {
            let reply =
                weak.upgrade().and_then(|backing| self.reply(backing.server(), port, &hashes, request));
            reply.map_or_else(|| hide_scripts(request), |reply| Treatment::Replace(reply.into_bytes()))
        });
        Imitation { address: format!("127.0.0.1:{port}"), _proxy: proxy, backing }
    }

    /// The service's reply, if it differs from that of Redis.
    fn reply(&self, server: &RedisServer, port: u16, hashes: &Hashes, request: &Request) -> Option<String> {
        let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
        let words: Vec<&str> = request.iter().map(String::as_str).collect();
        Some(match words[..] {
            [command, ..] if self.unknown_commands.contains(&command) => {
                format!("-ERR unknown command '{command}'\r\n")
            }
            ["INFO", ..] if !self.info.is_empty() => {
                bulk(&self.edit_info(server.command(&words).unwrap().text().unwrap()))
            }
            // The client gets the hash of the restricted script, and calls that one.
            ["SCRIPT", "LOAD", script] => {
                let load = || server.command(&["SCRIPT", "LOAD", &self.edit_script(script)]).unwrap();
                let mut hashes = hashes.lock().unwrap();
                bulk(hashes.entry(script.to_owned()).or_insert_with(|| load().text().unwrap().to_owned()))
            }
            ["HELLO", ..] if self.is_6_0 && !may_say_hello(server) => {
                "-NOPERM this user has no permissions to run the 'hello' command or its subcommand\r\n"
                    .to_owned()
            }
            ["CLUSTER", "SLOTS"] if self.is_cluster => {
                format!("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n{}:{port}\r\n", bulk("127.0.0.1"))
            }
            ["TIME"] if self.has_numeric_time => {
                let Reply::Array(time) = server.command(&words).unwrap() else { panic!("TIME gives a list") };
                format!("*2\r\n:{}\r\n:{}\r\n", time[0].text().unwrap(), time[1].text().unwrap())
            }
            _ => return None,
        })
    }

    fn edit_script(&self, script: &str) -> String {
        if self.is_recorded {
            let source = format!("local SOURCE = [====[{script}]====]");
            let function = format!("local function script(redis, cmsgpack)\n{script}\nend");
            let msetex = include_str!("../../scripts/fixture/msetex.lua");
            return [&source, msetex, &function, include_str!("record.lua")].join("\n");
        }
        let Self { forbidden_in_scripts, is_sharded, is_6_0, .. } = self;
        let settings =
            format!("local FORBIDDEN, IS_SHARDED, IS_6_0 = '{forbidden_in_scripts}', {is_sharded}, {is_6_0}");
        let set_repl = format!("local SET_REPL = {}", self.set_repl);
        [&settings, &set_repl, include_str!("restricted.lua"), script].join("\n")
    }

    fn edit_info(&self, info: &str) -> String {
        let is_edited = |name: &str| self.info.iter().any(|(field, _)| *field == name);
        let is_kept = |line: &&str| match line.split(':').next().unwrap() {
            // If the real server is Valkey, the client would prefer that version.
            "valkey_version" => !is_edited("redis_version"),
            name => !is_edited(name),
        };
        let added = self.info.iter().filter(|(_, value)| !value.is_empty());
        let added = added.map(|(field, value)| format!("{field}:{value}\r\n"));
        info.lines().filter(is_kept).map(|line| format!("{line}\r\n")).chain(added).collect()
    }
}

/// Whether the rule of the lock's user includes HELLO.
fn may_say_hello(server: &RedisServer) -> bool {
    server.command(&["ACL", "GETUSER", "locker"]).unwrap().texts().iter().any(|rule| rule.contains("+hello"))
}

pub(super) fn connect(config: RedisConfig) -> Arc<RedisNode> {
    let node = RedisNode::start(config, real_env().unwrap(), Protections::default()).unwrap();
    block_on(Arc::clone(&node).probe()).unwrap();
    node
}

/// Passes every reply, except that the client never finds its scripts loaded. A proxy that edits
/// scripts needs that, because the server gets the originals too.
pub(crate) fn hide_scripts(request: &Request) -> Treatment {
    let asks_for_receipt = request[0] == "EVALSHA" && request.len() == 3;
    if asks_for_receipt {
        Treatment::Replace(b"-NOSCRIPT No matching script\r\n".to_vec())
    } else {
        Treatment::Pass
    }
}
