//! A batch gives the replies and leaves the keys of the single scripts, for seeded requests on
//! seeded keys.
//!
//! A proxy changes the scripts while they are loaded. It fixes their clock, and may plant a fault
//! in `batch.lua`.

mod bulk;

use std::sync::mpsc;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use rand::prelude::*;
use redlock::Instant;
use redlock::node::{
    Description, Fence, Incarnation, Mark, MarkRequest, NodeSetConfig, QueuePlace, Raise, ReleaseRequest,
    Ticket,
};
use redlock::testing::servers::RedisOptions;
use redlock_testkit::asking::{RETENTION, Vote, acquisition, extension, from_now, raising};
use redlock_testkit::hostile::{HostileServer, Treatment, is};
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::{clock_shim, on_every_redis};

use super::*;

on_every_redis!(batch_equals_single_scripts);

const SEEDS: u64 = 300;
const SPAN: u64 = 129;
const SECOND: u64 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    Admitted,
    /// The floor is half a second behind the clock.
    NearFloor,
    Quarantined,
    Unguarded,
    MarkerLost,
    SetDenied,
}
use State::*;

fn batch_equals_single_scripts(redis: RedisKind) {
    for (state, seeds) in [
        (Admitted, SEEDS),
        (NearFloor, 100),
        (Unguarded, 50),
        (Quarantined, 20),
        (SetDenied, 20),
        (MarkerLost, 4),
    ] {
        let fixture = Fixture::start(redis, state, ("", ""));
        for seed in 0..seeds {
            assert_eq!(fixture.in_batches(seed), fixture.one_by_one(seed), "{state:?}, seed {seed}");
        }
        if state == Admitted {
            let calls = bulk::calls(&fixture.server, "msetex");
            assert!(if bulk::has_bulk_writes(&fixture.server) { calls > 30 } else { calls == 0 }, "{calls}");
        }
    }
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn comparison_catches_planted_faults() {
    for (state, right, wrong) in [
        (Admitted, "now <= deadline", "true"),
        (MarkerLost, "deadline and marker ==", "deadline and"),
        (NearFloor, "and first > ", "and first + 1 > "),
        (Admitted, "first >= now", "first + 1 >= now"),
        (Admitted, "last <= now", "last - 1 <= now"),
        (Admitted, "has_tickets and redis.pcall", "false and redis.pcall"),
        (Admitted, "owner, 'NX', 'PX'", "owner, 'PX'"),
        (Admitted, "'PX', keep, 'GET'", "'PX', ttl, 'GET'"),
        (Admitted, "digits + 0 < first", "digits + 0 <= first"),
        (Admitted, "call('SET', counter_key, replaced)", ""),
        (Admitted, "~= values[value_at + offset]", "== false"),
        (Admitted, "= rows + 1,", "= rows,"),
        (Admitted, "replies[done + 1 + offset]", "replies[1 + offset]"),
    ] {
        let fixture = Fixture::start(RedisKind::Installed, state, (right, wrong));
        assert!(
            (0..SEEDS).any(|seed| fixture.in_batches(seed) != fixture.one_by_one(seed)),
            "missed: {right}"
        );
    }
}

#[test]
fn releases_share_one_command() {
    let fixture = Fixture::start(RedisKind::Installed, Admitted, ("", ""));
    for number in 0..20 {
        assert!(is_granted(&acquire(&fixture.single, &number.to_string(), number, 60_000)));
    }

    say(&fixture.server, &["CONFIG", "RESETSTAT"]);
    fixture.release_all(20);
    assert_eq!(bulk::calls(&fixture.server, "del"), 1);
}

/// A request that is sent at its first poll, and its reply as text.
type Request = BoxFuture<'static, String>;

/// A server whose clock stands still, and a node for each way of sending.
struct Fixture {
    batching: Arc<RedisNode>,
    single: Arc<RedisNode>,
    /// Runs a task on the I/O thread of `batching`.
    spawn: Box<dyn Fn(BoxFuture<'static, ()>)>,
    /// The clock of the scripts.
    now: u64,
    _proxy: HostileServer,
    server: Arc<RedisServer>,
}

impl Fixture {
    fn start(redis: RedisKind, state: State, fault: (&'static str, &'static str)) -> Self {
        Self::start_with(redis.options(), state, fault)
    }

    fn start_with(options: RedisOptions, state: State, (right, wrong): (&'static str, &'static str)) -> Self {
        let server = Arc::new(options.clock_shim(clock_shim()).start().unwrap());
        if bulk::has_bulk_writes(&server) {
            say(&server, &["ACL", "SETUSER", "locker", "+msetex"]);
        }
        server.slew_clock(-1_000_000).unwrap();
        let seconds: u64 = server.command(&["TIME"]).unwrap().texts()[0].parse().unwrap();
        let (incarnation, floor) = (Incarnation::new(7), (seconds + 3) * SECOND);
        let now = floor + if state == NearFloor { SECOND / 2 } else { 5 * SECOND };
        let mark = match state {
            Quarantined => Mark::Quarantine { incarnation, lasts: millis(60_000) },
            _ => Mark::Init { incarnation, floor },
        };
        let request = MarkRequest::new(NodeSetConfig::new(1, 0, 1, 1, millis(60_000)), mark);
        block_on(connected(admin(&server).restart_guard(true).trust_aof(true)).mark(request)).unwrap();

        let (proxy, weak) = (HostileServer::before(&server), Arc::downgrade(&server));
        proxy.behave(move |request| {
            let Some(server) = weak.upgrade().filter(|_| is(request, "SCRIPT LOAD")) else {
                return crate::hosting::hide_scripts(request);
            };
            let mut script = request[2].replace("local now = time", &format!("local now = {now} --"));
            if script.contains("may_grant") {
                script = script.replacen(right, wrong, 1);
            }
            Treatment::Replace(format!("+{}\r\n", say(&server, &["SCRIPT", "LOAD", &script])).into_bytes())
        });
        let (config, env) =
            (redis_config(&proxy.url()).restart_guard(state != Unguarded), real_env().unwrap());
        let batching = RedisNode::start(config.clone(), Arc::clone(&env), Protections::default()).unwrap();
        block_on(Arc::clone(&batching).probe()).unwrap();
        let single = connected(config);
        match state {
            MarkerLost => drop(say(&server, &["FLUSHALL"])),
            SetDenied => drop(say(&server, &["ACL", "SETUSER", "locker", "-set"])),
            _ => {}
        }
        Self { batching, single, spawn: Box::new(move |task| env.spawn(task)), now, _proxy: proxy, server }
    }

    /// Sends the requests from the I/O thread, which cannot flush a batch meanwhile.
    fn send_together(&self, requests: Vec<Request>) -> Vec<String> {
        let (node, (tell, told)) = (Arc::clone(&self.batching), mpsc::channel());
        (self.spawn)(Box::pin(async move {
            // The first request on a quiet connection goes alone.
            node.inspect(name("first")).now_or_never();
            let mut requests = requests;
            assert!(requests.iter_mut().all(|request| request.now_or_never().is_none()));
            tell.send(requests).unwrap();
        }));
        block_on(join_all(told.recv().unwrap()))
    }

    /// Frees the first `count` locks in one batch. The number of each is also its owner.
    fn release_all(&self, count: u8) {
        let requests = (0..count).map(|number| {
            let request = ReleaseRequest::new(name(number.to_string()), owner(number), None);
            Arc::clone(&self.batching)
                .release(request)
                .map(|reply| reply.unwrap().was_held.to_string())
                .boxed()
        });
        assert_eq!(self.send_together(requests.collect()), vec!["true"; count.into()]);
    }

    fn in_batches(&self, seed: u64) -> (Vec<String>, Vec<String>) {
        (self.send_together(self.prepare(&self.batching, seed)), self.take_keys())
    }

    fn one_by_one(&self, seed: u64) -> (Vec<String>, Vec<String>) {
        (self.prepare(&self.single, seed).into_iter().map(block_on).collect(), self.take_keys())
    }

    /// Writes the keys of a seed, and returns its requests.
    fn prepare(&self, node: &Arc<RedisNode>, seed: u64) -> Vec<Request> {
        // Only long runs of usual requests share their commands.
        let calm = if seed % 5 == 3 { 10 } else { 1 };
        let mut draw = Draw { random: StdRng::seed_from_u64(seed), now: self.now, calm };
        // The largest size needs two batches.
        let size = match seed % 50 {
            49 => 200,
            _ if calm > 1 => 24,
            _ => draw.any(&[1, 2, 4, 8, 16]),
        };
        let names = draw.any(&[2, size, size]);
        let keys: String = (0..names).map(|lock| draw.keys(lock)).collect();
        say(&self.server, &["EVAL", &format!("local call = redis.call {keys}"), "0"]);
        let (has_tickets, mut is_release) = (draw.any(&[true, true, false]), false);
        let requests = (0..size).map(|_| {
            is_release ^= draw.random.random_ratio(1, calm * if is_release { 3 } else { 5 });
            let lock = draw.random.random_range(0..names);
            draw.request(Arc::clone(node), lock, is_release, has_tickets)
        });
        requests.collect()
    }

    /// Deletes all keys but the marker, and returns them with their values and TTLs.
    fn take_keys(&self) -> Vec<String> {
        let script = "local all = {}
            for _, key in ipairs(redis.call('KEYS', '*')) do
                local value = redis.pcall('GET', key)
                all[#all + 1] = key .. ' ' .. redis.call('TTL', key) .. ' ' .. (value.err or value)
                if key ~= '#redlock:marker' then redis.call('DEL', key) end
            end
            return all";
        let mut keys = self.server.command(&["EVAL", script, "0"]).unwrap().texts();
        keys.sort();
        keys
    }
}

/// Draws values. Most are the usual ones, so that a batch often has exactly one reason to leave its
/// fast path.
struct Draw {
    random: StdRng,
    now: u64,
    /// Unusual values are this many times rarer.
    calm: u32,
}

impl Draw {
    fn any<T: Clone>(&mut self, values: &[T]) -> T {
        values.choose(&mut self.random).unwrap().clone()
    }

    fn usually<T: Clone>(&mut self, usual: T, others: &[T]) -> T {
        if self.random.random_ratio(1, 10 * self.calm) { self.any(others) } else { usual }
    }

    /// Lua that writes the keys of a lock. Its number is also its usual owner.
    fn keys(&mut self, lock: u8) -> String {
        let now = self.now;
        let counters =
            [now - 9 * SECOND, now - 1, now, now + 1, now + 9 * SECOND].map(|token| format!("{token} x"));
        let entry = |rank, millis| {
            format!("{}{}?", Ticket::new(rank, 0).as_bytes().escape_ascii(), now / 1_000 + millis)
        };
        let stored = [
            (format!("redlock:{lock}"), 4, owner(lock).to_hex().to_string()),
            (format!("#redlock:aux:{{redlock:{lock}}}"), 5, self.any(&counters)),
            (
                format!("#redlock:aux:queue:{{redlock:{lock}}}"),
                1,
                self.any(&[entry(0, 900), entry(0, 0), entry(999, 900)]),
            ),
        ];
        let commands = stored.map(|(key, tenths, value)| {
            let value = self.usually(&*value, &["7", "1.5", "9007199254740991"]);
            let command = self.usually("SET", &["LPUSH"]);
            self.random.random_ratio(tenths, 10).then(|| format!("call('{command}', '{key}', '{value}') "))
        });
        commands.into_iter().flatten().collect()
    }

    /// A hint, sometimes on either side of the floor or of an end of the clamp.
    fn hint(&mut self) -> u64 {
        let edges = [self.now - SECOND - 1, self.now - SECOND / 2, self.now + SECOND - SPAN + 1];
        let hint = if self.random.random_ratio(1, 5 * self.calm) { self.any(&edges) } else { self.now };
        hint + self.any(&[0, 1])
    }

    fn request(&mut self, node: Arc<RedisNode>, lock: u8, is_release: bool, has_tickets: bool) -> Request {
        let (number, lock) = (self.usually(lock, &[254, 255]), lock.to_string());
        let place = QueuePlace::new(name(self.usually(&*lock, &["0"])), Ticket::new(number.into(), 0));
        // These lengths are packed differently.
        let length = self.usually(5, &[0, 1, 70, 330]);
        let description = (length > 0).then(|| Description::new("a\0\n".repeat(length)));
        let deadline = self.usually(from_now(3_600_000), &[from_now(600_000), Instant::from_nanos(0)]);
        match self
            .usually(if is_release { "release" } else { "acquire" }, &["extend", "raise", "leave", "inspect"])
        {
            "acquire" => {
                let mut request = acquisition(lock, number, self.usually(60_000, &[30_000]));
                let (span, retention) =
                    self.usually((SPAN, RETENTION), &[(1, RETENTION), (SPAN, RETENTION * 2)]);
                request.fence =
                    self.usually(true, &[false]).then(|| Fence::new(self.hint(), span, retention));
                request.place = self.usually(has_tickets, &[!has_tickets]).then_some(place);
                (request.description, request.deadline) = (description, deadline);
                node.acquire(request).map(vote_text).boxed()
            }
            "extend" => {
                let mut request = extension(lock, number, 90_000);
                request.fence = self.any(&[None, Some(Raise::new(self.now, RETENTION))]);
                (request.description, request.deadline) = (description, deadline);
                request.restore = self.random.random();
                node.extend(request).map(vote_text).boxed()
            }
            "raise" => {
                let mut request = raising(lock, number, self.hint());
                request.deadline = deadline;
                node.raise(request).map(vote_text).boxed()
            }
            "release" => node.release(ReleaseRequest::new(name(lock), owner(number), None)).map(text).boxed(),
            "leave" => node.leave_queue(place).map(text).boxed(),
            _ => node
                .inspect(name(lock))
                .map(|reply| {
                    text(reply.map(|seen| (seen.owner, seen.counter, seen.waiters, seen.description)))
                })
                .boxed(),
        }
    }
}

fn text(reply: Result<impl std::fmt::Debug, NodeError>) -> String {
    format!("{:?}", reply.map_err(|error| (error.kind, error.effect)))
}

/// Rounds the remaining TTL, because Valkey's stopped clock jitters by a millisecond.
fn vote_text(mut vote: Vote) -> String {
    if let Ok(redlock::node::Reply::Refused(refusal)) = &mut vote {
        refusal.remaining = refusal.remaining.map(|left| millis((left + millis(500)).as_secs() * 1_000));
    }
    text(vote)
}
