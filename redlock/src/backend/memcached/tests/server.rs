//! A fake memcached that implements the commands that the backend uses, and runs a hook before
//! each.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::backend::connection::fixture::{ManualEnv, START_SECONDS};
use crate::env::{Env, lock};

pub(super) type Hook = Box<dyn FnMut(&mut Server, &str) + Send>;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Item {
    pub(super) value: String,
    pub(super) end: u64,
    pub(super) cas: u64,
}

#[derive(Default)]
pub(super) struct Server {
    pub(super) env: Arc<ManualEnv>,
    pub(super) items: HashMap<String, Item>,
    pub(super) pid: u64,
    pub(super) lead_seconds: i64,
    pub(super) flushes: u64,
    pub(super) evictions: u64,
    pub(super) connections: usize,
    /// If set, this reply is sent instead of running the next command. An empty string closes the
    /// connection.
    pub(super) next_reply: Option<&'static str>,
    /// A log of the commands received, as name and key. Echoes are left out.
    pub(super) commands: Vec<String>,
    pub(super) hook: Option<Hook>,
    /// The commands that have an event set up, but have not arrived yet.
    pub(super) awaited: Vec<String>,
    writes: u64,
}

impl Server {
    pub(super) fn time(&self) -> u64 {
        (self.env.now().as_micros() / 1_000_000).saturating_add_signed(self.lead_seconds)
    }

    pub(super) fn set(&mut self, key: &str, value: &str, end: u64) {
        self.writes += 1;
        self.items.insert(key.to_owned(), Item { value: value.to_owned(), end, cas: self.writes });
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.items.remove(key);
    }

    fn receive(&mut self, words: &[&str], value: &str) -> String {
        if let ["md", "#redlock:unused", id] = words {
            return format!("NF {id}");
        }

        let command = words[..words.len().min(2)].join(" ");
        if let Some(mut hook) = self.hook.take() {
            hook(self, &command);
            self.hook = Some(hook);
        }
        self.commands.push(command);

        let time = self.time();
        self.items.retain(|_, item| item.end > time);
        match self.next_reply.take() {
            Some(reply) => reply.to_owned(),
            None => self.execute(words, value),
        }
    }

    fn execute(&mut self, words: &[&str], value: &str) -> String {
        let item = words.get(1).and_then(|&key| self.items.get(key));
        match (words, item) {
            (["stats", ..], _) => self.stats(),
            (["mg", .., id], None) => format!("EN {id}"),
            (["mg", .., id], Some(Item { value, end, cas })) => {
                format!("VA {} c{cas} t{} {id}\r\n{value}", value.len(), end - self.time())
            }
            (["md", .., id], None) => format!("NF {id}"),
            (["md", _, cas, id], Some(item)) if *cas != format!("C{}", item.cas) => format!("EX {id}"),
            (["md", key, _, id], _) => {
                self.remove(key);
                format!("HD {id}")
            }
            (["add", ..], Some(_)) => "NOT_STORED".to_owned(),
            (["cas", ..], None) => "NOT_FOUND".to_owned(),
            (["cas", .., cas], Some(item)) if *cas != item.cas.to_string() => "EXISTS".to_owned(),
            (["add" | "cas", key, _, end, ..], _) => {
                self.set(key, value, end.parse().unwrap());
                "STORED".to_owned()
            }
            _ => "ERROR".to_owned(),
        }
    }

    /// Reports a process that started at `START_SECONDS / 2`, with a version that needs a canary.
    fn stats(&self) -> String {
        let uptime = self.time().saturating_sub(START_SECONDS / 2);
        let fields = [
            ("pid", self.pid),
            ("time", self.time()),
            ("uptime", uptime),
            ("cmd_flush", self.flushes),
            ("evictions", self.evictions),
        ];
        fields.map(|(name, value)| format!("STAT {name} {value}\r\n")).concat() + "STAT version 1.6.30\r\nEND"
    }
}

pub(super) async fn serve(server: Arc<Mutex<Server>>, stream: BufReader<TcpStream>) -> Option<()> {
    lock(&server).connections += 1;

    let mut lines = stream.lines();
    loop {
        let line = lines.next_line().await.ok()??;
        let words: Vec<_> = line.split(' ').collect();
        let value =
            if matches!(words[0], "add" | "cas") { lines.next_line().await.ok()?? } else { String::new() };

        let reply = lock(&server).receive(&words, &value);
        if reply.is_empty() {
            return None;
        }
        lines.get_mut().write_all(format!("{reply}\r\n").as_bytes()).await.ok()?;
    }
}
