//! A real Redis behind a proxy that applies the restrictions of a service.

use std::sync::Arc;

use redlock::testing::servers::{RedisCluster, RedisServer, Reply};
use redlock_testkit::hostile::{Deed, HostileServer, Request};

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
    pub(super) has_numeric_time: bool,
}

pub(super) const REDIS: Service = Service {
    is_cluster: false,
    is_sharded: false,
    policy: "noeviction",
    unknown_commands: &[],
    info: &[],
    forbidden_in_scripts: "",
    has_numeric_time: false,
};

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
    _backing: Arc<Backing>,
}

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
        let weak = Arc::downgrade(&backing);
        proxy.behave(move |request| {
            let reply = weak.upgrade().and_then(|backing| self.reply(backing.server(), port, request));
            reply.map_or(Deed::Pass, |reply| Deed::Replace(reply.into_bytes()))
        });
        Imitation { address: format!("127.0.0.1:{port}"), _proxy: proxy, _backing: backing }
    }

    /// The service's reply, if it differs from that of Redis.
    fn reply(&self, server: &RedisServer, port: u16, request: &Request) -> Option<String> {
        let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
        let words: Vec<&str> = request.iter().map(String::as_str).collect();
        Some(match words[..] {
            [command, ..] if self.unknown_commands.contains(&command) => {
                format!("-ERR unknown command '{command}'\r\n")
            }
            ["INFO", ..] => bulk(&self.edit_info(server.command(&words).unwrap().text().unwrap())),
            // The client gets the hash of the restricted script, and calls that one.
            ["SCRIPT", "LOAD", script] => {
                let Self { forbidden_in_scripts, is_sharded, .. } = self;
                let settings =
                    format!("local FORBIDDEN, IS_SHARDED = '{forbidden_in_scripts}', {is_sharded}");
                let script = [&settings, include_str!("restricted.lua"), script].join("\n");
                bulk(server.command(&["SCRIPT", "LOAD", &script]).unwrap().text().unwrap())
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

    fn edit_info(&self, info: &str) -> String {
        let is_kept = |line: &&str| !self.info.iter().any(|(field, _)| line.split(':').next() == Some(field));
        let added = self.info.iter().filter(|(_, value)| !value.is_empty());
        let added = added.map(|(field, value)| format!("{field}:{value}\r\n"));
        info.lines().filter(is_kept).map(|line| format!("{line}\r\n")).chain(added).collect()
    }
}
