//! A real Redis that runs the library's scripts at one fixed instant, so every boundary can be
//! tested exactly.

mod capture;
mod connection;
mod outcome;
mod request;
mod values;

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

pub(crate) use redlock::testing::servers::Reply;
use redlock::testing::servers::{ClockStep, RedisServer};
use redlock_testkit::clock_shim;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::eventually;
use serde_json::json;

use crate::mutation::Mutant;
use connection::Connection;
pub(crate) use outcome::Outcome::{self, *};
pub(crate) use request::*;
pub(crate) use values::*;

/// The state of the restart guard when the client connected.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Guard {
    Off,
    Unmarked,
    /// The marker's key has a text that no script may contain.
    Garbled,
    Quarantined,
    Admitted {
        floor: i64,
    },
}

const ADMITTED: Guard = Guard::Admitted { floor: 1 };

/// Unusual conditions in which the scripts run. They last until the next reset.
#[derive(Default)]
pub(crate) struct Conditions {
    /// The successive replies to TIME within a script. The last one repeats. Keys still expire by
    /// [`NOW`].
    pub(crate) clock: Vec<i64>,
    pub(crate) is_out_of_memory: bool,
    /// Commands that run in place of others. Those are given by their first two words.
    pub(crate) substitutes: BTreeMap<&'static str, &'static [&'static str]>,
    /// A mode that `redis.set_repl` refuses, such as `REPL_NONE`.
    pub(crate) refused_replication: &'static str,
    /// A command for which `redis.acl_check_cmd` returns false.
    pub(crate) denied_command: &'static str,
    /// A command for which `redis.acl_check_cmd` fails.
    pub(crate) unknown_command: &'static str,
    /// Whether the client forbids bulk writes in a batch. It always does without the restart guard.
    pub(crate) forbids_bulk_writes: bool,
}

pub(crate) struct Redis {
    pub(crate) conditions: Conditions,
    /// The commands of the last script. `memory: ` or `aof: ` precedes those that are not
    /// replicated as usual.
    pub(crate) commands: Vec<String>,
    server: RedisServer,
    /// The server's `run_id` and `master_replid`.
    ids: String,
    connection: Connection,
    guard: Guard,
    scripts: HashMap<Guard, capture::Scripts>,
    hashes: HashMap<(Guard, &'static str), String>,
    mutant: Option<Mutant>,
}

/// The server and its scripts.
impl Redis {
    pub(crate) fn start(kind: RedisKind) -> Self {
        let server = kind.options().clock_shim(clock_shim()).start().unwrap();
        stop_clock(&server);

        Self {
            conditions: Conditions::default(),
            commands: Vec::new(),
            ids: read_ids(&server),
            connection: Connection::open(&server.address()),
            server,
            guard: ADMITTED,
            scripts: HashMap::new(),
            hashes: HashMap::new(),
            mutant: None,
        }
    }

    pub(crate) fn reset(&mut self) {
        self.reset_to(ADMITTED);
    }

    /// Deletes all keys, writes the marker of this state, and uses the scripts for it.
    pub(crate) fn reset_to(&mut self, guard: Guard) {
        self.guard = guard;
        self.conditions = Conditions { clock: vec![NOW], ..Conditions::default() };

        if !self.scripts.contains_key(&guard) {
            self.reset_keys();
            self.forget_scripts();
            self.scripts.insert(guard, capture::scripts(&self.server, guard != Guard::Off));
        }
        self.reset_keys();
    }

    fn reset_keys(&mut self) {
        // FLUSHALL would also purge the allocator, which is slow.
        self.command(&[
            "EVAL",
            "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end",
            "0",
        ]);

        let head = format!("1 0000000000000abc 000000000000feed 1 3 2 {MAX_TTL} {NOW} {QUARANTINE_END}");
        let marker = match self.guard {
            Guard::Off | Guard::Unmarked => return,
            Guard::Garbled => "it's garbled".to_owned(),
            Guard::Quarantined => format!("{head} - - {}", self.ids),
            Guard::Admitted { floor } => format!("{head} {floor} - {}", self.ids),
        };
        self.set(MARKER, marker, FOREVER);
    }

    /// Applies a mutant to all later calls. Panics if it changes no script or is no valid Lua.
    pub(crate) fn mutate(&mut self, mutant: Option<&Mutant>) {
        self.mutant = mutant.cloned();
        self.reset();
        self.forget_scripts();

        if let Some(mutant) = mutant {
            let changed = self.scripts[&self.guard].iter().find(|(_, lines)| mutant.changes(lines));
            let (&script, _) = changed.unwrap_or_else(|| panic!("no script contains {mutant}"));
            self.load(script);
        }
    }

    fn forget_scripts(&mut self) {
        self.command(&["SCRIPT", "FLUSH"]);
        self.hashes.clear();
    }

    /// Returns the hash.
    fn load(&mut self, script: &'static str) -> String {
        if let Some(hash) = self.hashes.get(&(self.guard, script)) {
            return hash.clone();
        }

        let mut lines = self.scripts[&self.guard][script].clone();
        if let Some(mutant) = &self.mutant {
            mutant.apply(&mut lines);
        }

        let function = format!("local function script(redis, count_round)\n{}\nend\n", lines.join("\n"));
        let text =
            [include_str!("fixture/msetex.lua"), &function, include_str!("fixture/observe.lua")].concat();
        let reply = self.command(&["SCRIPT", "LOAD", &text]);
        let hash = reply.text().unwrap();
        self.hashes.insert((self.guard, script), hash.to_owned());
        hash.to_owned()
    }
}

/// Calls of scripts.
impl Redis {
    #[track_caller]
    pub(crate) fn expect(&mut self, request: &Request, expected: Outcome) {
        assert_eq!(self.send(request), expected, "{request:?}");
    }

    /// Also requires that all keys keep their values and TTLs.
    #[track_caller]
    pub(crate) fn expect_no_change(&mut self, request: &Request, expected: Outcome) {
        let before = self.contents();
        self.expect(request, expected);
        assert_eq!(self.contents(), before, "{request:?}");
    }

    pub(crate) fn send(&mut self, request: &Request) -> Outcome {
        let reply = self.reply_to(request);
        self.outcome_of(&reply)
    }

    pub(crate) fn reply_to(&mut self, request: &Request) -> Reply {
        let argument = [pack(json!([ID, BASE])), request.arguments()].concat();
        self.call(request.script(), &request.keys(), &[argument])
    }

    pub(crate) fn outcome_of(&self, reply: &Reply) -> Outcome {
        Outcome::of(reply, ID, BASE, self.conditions.clock[0])
    }

    pub(crate) fn send_batch(&mut self, requests: &[Request]) -> Vec<Outcome> {
        let reply = self.reply_to_batch(requests);
        if reply == all_done(requests.len()) {
            return vec![Done; requests.len()];
        }

        if let Reply::Array(values) = &reply
            && let [Reply::Integer(ID), Reply::Array(each)] = &values[..]
        {
            assert!(!each.iter().any(|reply| matches!(reply, Reply::Error(_))), "errors must be strings");
            return each.iter().map(|reply| Outcome::of(reply, 0, 0, NOW)).collect();
        }
        panic!("unexpected reply to a batch: {reply:?}");
    }

    pub(crate) fn reply_to_batch(&mut self, requests: &[Request]) -> Reply {
        let keys: Vec<_> = requests.iter().flat_map(Request::keys).collect();
        let writes_in_bulk = self.guard != Guard::Off && !self.conditions.forbids_bulk_writes;
        self.call("batch.lua", &keys, &batch_arguments(requests, writes_in_bulk))
    }

    /// Calls a script whose arguments are the call id and plain texts.
    pub(crate) fn call_numbered(&mut self, script: &'static str, keys: &[&str], texts: &[&str]) -> Reply {
        let mut arguments = vec![pack(json!([ID, BASE]))];
        arguments.extend(texts.iter().map(|text| text.as_bytes().to_vec()));
        self.call(script, keys, &arguments)
    }

    pub(crate) fn call(
        &mut self,
        script: &'static str,
        keys: &[impl AsRef<[u8]>],
        arguments: &[impl AsRef<[u8]>],
    ) -> Reply {
        let hash = self.load(script);
        let key_count = keys.len().to_string();
        let conditions = json!({
            "clock": self.conditions.clock,
            "substitutes": self.conditions.substitutes,
            "refused_replication": self.conditions.refused_replication,
            "denied_command": self.conditions.denied_command,
            "unknown_command": self.conditions.unknown_command,
        });
        let conditions = conditions.to_string();

        let mut words = vec![b"EVALSHA", hash.as_bytes(), key_count.as_bytes()];
        words.extend(keys.iter().map(AsRef::as_ref));
        words.extend(arguments.iter().map(AsRef::as_ref));
        words.push(conditions.as_bytes());

        self.commands.clear();
        let reply = self.call_with_memory_limit(&words);
        let Reply::Array(observed) = reply else { return reply };
        self.commands = observed[1].texts();
        observed[0].clone()
    }

    fn call_with_memory_limit(&mut self, words: &[&[u8]]) -> Reply {
        if !self.conditions.is_out_of_memory {
            return self.connection.call(words);
        }

        self.command(&["CONFIG", "SET", "maxmemory", "1"]);
        let reply = self.connection.call(words);
        self.command(&["CONFIG", "SET", "maxmemory", "0"]);
        reply
    }

    /// The number of the last script's commands that begin with this text.
    pub(crate) fn count(&self, start: &str) -> usize {
        self.commands.iter().filter(|command| command.starts_with(start)).count()
    }
}

/// Direct access to the keys.
impl Redis {
    pub(crate) fn set(&mut self, key: &str, value: impl Display, ttl: i64) {
        match ttl {
            FOREVER => self.command(&["SET", key, &value.to_string()]),
            _ => self.command(&["SET", key, &value.to_string(), "PX", &ttl.to_string()]),
        };
    }

    /// Stores a shared key that expires with its last reader.
    pub(crate) fn set_readers(&mut self, entries: &[(&str, i64)]) {
        self.set(LOCK, readers(entries), entries.iter().map(|&(_, left)| left).max().unwrap());
    }

    pub(crate) fn set_wrong_type(&mut self, key: &str) {
        self.delete(key);
        self.command(&["RPUSH", key, "item"]);
    }

    pub(crate) fn delete(&mut self, key: &str) {
        self.command(&["DEL", key]);
    }

    pub(crate) fn get(&mut self, key: &str) -> Option<String> {
        self.command(&["GET", key]).text().map(str::to_owned)
    }

    #[track_caller]
    pub(crate) fn assert_key(&mut self, key: &str, value: impl Display, ttl: i64) {
        assert_eq!(self.get(key), Some(value.to_string()), "the value of {key}");
        assert_eq!(self.command(&["PTTL", key]), Reply::Integer(ttl), "the TTL of {key}");
    }

    /// All keys with their values and TTLs.
    pub(crate) fn contents(&mut self) -> Reply {
        const READ_ALL: &str = "
            local keys = redis.call('KEYS', '*')
            table.sort(keys)
            for at, key in ipairs(keys) do keys[at] = {key, redis.pcall('GET', key), redis.call('PTTL', key)} end
            return keys";
        self.command(&["EVAL", READ_ALL, "0"])
    }

    fn command(&mut self, words: &[&str]) -> Reply {
        let reply = self.connection.call(words);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?} for {words:?}");
        reply
    }
}

/// The short reply to a batch of plain successes.
pub(crate) fn all_done(count: usize) -> Reply {
    const ALL_DONE: i64 = 8;
    integers(&[ID + ALL_DONE, NOW, count as i64])
}

pub(crate) fn integers(numbers: &[i64]) -> Reply {
    Reply::Array(numbers.iter().copied().map(Reply::Integer).collect())
}

/// Stops the clock in the middle of the millisecond of [`NOW`], because it still jitters by
/// microseconds.
fn stop_clock(server: &RedisServer) {
    const MARGIN: Duration = Duration::from_micros(400);
    server.slew_clock(-1_000_000).unwrap();

    // Setting the clock loses any time for which this thread is suspended meanwhile. A step is
    // exact.
    eventually("the clock stands early in its millisecond", || {
        server.set_clock(UNIX_EPOCH + Duration::from_micros(NOW as u64) - MARGIN).unwrap();
        let time = server.command(&["TIME"]).unwrap().texts();
        let micros: i64 = format!("{}{:0>6}", time[0], time[1]).parse().unwrap();
        micros / 1_000 == NOW / 1_000
    });
    server.step_clock(ClockStep::Forward(MARGIN)).unwrap();
}

fn read_ids(server: &RedisServer) -> String {
    let info = server.command(&["INFO"]).unwrap();
    let info = info.text().unwrap();
    ["run_id:", "master_replid:"]
        .map(|field| info.lines().find_map(|line| line.strip_prefix(field)).unwrap())
        .join(" ")
}
