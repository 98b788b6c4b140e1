//! Tests of the fixture that sets a server's wall clock.
//!
//! No test depends on timing. Each compares a server's time with the machine's time before and
//! after the reading.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use redlock::testing::servers::{ClockStep, RedisOptions, RedisServer, ServerError};
use redlock_testkit::clock_shim;
use redlock_testkit::support::eventually;

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3_600);

fn options() -> RedisOptions {
    RedisServer::options().clock_shim(clock_shim())
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap()
}

/// The lower and upper bound of the server's lead over the machine, in microseconds.
fn ahead(server: &RedisServer) -> [i64; 2] {
    let machine = || micros(SystemTime::now().duration_since(UNIX_EPOCH).unwrap());
    let before = machine();
    let time = server.command(&["TIME"]).unwrap().texts();
    let after = machine();
    let [seconds, micros] = [0, 1].map(|part: usize| time[part].parse::<i64>().unwrap());
    let time = seconds * 1_000_000 + micros;
    // Each side is rounded down to a microsecond.
    [time - after - 1, time - before + 1]
}

#[track_caller]
fn assert_ahead(server: &RedisServer, least: i64, most: i64) {
    let [from, to] = ahead(server);
    assert!(least <= to && most >= from, "{least} to {most} µs ahead, and not {from} to {to}");
}

#[test]
fn fake_clock_is_opt_in() {
    let has_shim = |server: &RedisServer| {
        let libraries = fs::read_to_string(format!("/proc/{}/maps", server.pid().unwrap())).unwrap();
        libraries.contains("libredlock_clock")
    };
    let (own, plain) = (options().start().unwrap(), RedisServer::start().unwrap());
    assert!(has_shim(&own) && !has_shim(&plain));
    for change in
        [plain.step_clock(ClockStep::Forward(MINUTE)), plain.set_clock(UNIX_EPOCH), plain.slew_clock(1)]
    {
        assert!(matches!(change, Err(ServerError::NoClock { .. })), "{change:?}");
    }
    assert_ahead(&own, 0, 0);
    assert_ahead(&plain, 0, 0);

    let missing = clock_shim().with_file_name("libno_such_shim.so");
    let error = RedisServer::options().clock_shim(&missing).start().unwrap_err();
    assert!(matches!(error, ServerError::NotStarted { .. }), "{error}");
    assert!(error.to_string().contains("has not loaded the clock shim"), "{error}");
    assert!(error.to_string().contains(missing.to_str().unwrap()), "{error}");
}

#[test]
fn time_follows_steps_at_once_and_outlasts_a_restart() {
    let (server, other) = (options().persistent().start().unwrap(), options().start().unwrap());
    let at = |minutes: i64| assert_ahead(&server, minutes * micros(MINUTE), minutes * micros(MINUTE));
    server.step_clock(ClockStep::Back(MINUTE)).unwrap();
    at(-1);
    server.step_clock(ClockStep::Forward(2 * MINUTE)).unwrap();
    at(1);
    assert_ahead(&other, 0, 0);
    for refused in [
        server.step_clock(ClockStep::Forward(Duration::MAX)),
        server.step_clock(ClockStep::Forward(250 * 365 * DAY)),
        server.step_clock(ClockStep::Back(100 * 365 * DAY)),
        server.set_clock(UNIX_EPOCH - Duration::from_secs(1)),
    ] {
        assert!(matches!(refused, Err(ServerError::Io { .. })), "{refused:?}");
    }

    server.command(&["SET", "a", "1", "PX", "30000"]).unwrap();
    server.restart().unwrap();
    at(1);
    assert_eq!(server.keys().unwrap(), ["a"], "the file has absolute times of this clock");
    // A clock can be changed while its server is down.
    server.kill();
    server.step_clock(ClockStep::Forward(MINUTE)).unwrap();
    server.restart().unwrap();
    at(2);
    assert!(server.keys().unwrap().is_empty());

    let before = SystemTime::now();
    server.set_clock(UNIX_EPOCH + 20_000 * DAY).unwrap();
    let after = SystemTime::now();
    let since =
        |machine: SystemTime| micros(20_000 * DAY) - micros(machine.duration_since(UNIX_EPOCH).unwrap());
    assert_ahead(&server, since(after) - 1, since(before) + 1);
}

#[test]
fn slew_continues_across_a_step() {
    let server = options().start().unwrap();
    for (rate, sign) in [(80_000, 1), (-80_000, -1)] {
        let slew = |rate| {
            let before = Instant::now();
            server.slew_clock(rate).unwrap();
            [before, Instant::now()]
        };

        let before = ahead(&server);
        let begun = slew(rate);
        server.step_clock(ClockStep::Forward(MINUTE)).unwrap();
        eventually("time passes", || begun[1].elapsed() >= Duration::from_millis(300));
        server.step_clock(ClockStep::Back(MINUTE)).unwrap();
        let ended = slew(0);

        // The offset stays, and stops growing.
        let after = ahead(&server);
        let gain = |time: Duration| micros(time) * 8 / 100;
        let (least, most) = (gain(ended[0] - begun[1]), gain(ended[1] - begun[0]) + 1);
        let mut gained = [sign * (after[0] - before[1]), sign * (after[1] - before[0])];
        gained.sort_unstable();
        assert!(least > 20_000, "long enough to show");
        assert!(gained[0] <= most && gained[1] >= least, "{gained:?} instead of {least} to {most}");
    }
}

/// Sends `count` pipelined TIME commands, and returns the times.
fn times_in_a_row(server: &RedisServer, count: usize) -> Vec<i64> {
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.write_all("TIME\r\n".repeat(count).as_bytes()).unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    // `*2`, `$10`, seconds, `$6`, microseconds
    let numbers: Vec<i64> = lines.filter_map(|line| line.parse().ok()).take(2 * count).collect();
    numbers.chunks(2).map(|time| time[0] * 1_000_000 + time[1]).collect()
}

#[test]
#[ignore = "second tier: depends on chance"]
fn forward_step_never_shows_time_going_back() {
    /// Ends the other thread also when this one panics: a scope waits for all of its threads.
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    let server = options().start().unwrap();
    let enough = AtomicBool::new(false);

    thread::scope(|scope| {
        scope.spawn(|| {
            while !enough.load(Ordering::Relaxed) {
                server.step_clock(ClockStep::Forward(MINUTE)).unwrap();
            }
        });
        let _stop = StopOnDrop(&enough);
        let (mut seen, mut changes) = (0, 0);
        eventually("the clock was seen to change often enough", || {
            for time in times_in_a_row(&server, 1_000) {
                assert!(time >= seen, "{time} after {seen}");
                changes += usize::from(time - seen >= micros(MINUTE));
                seen = time;
            }
            changes >= 500
        });
    });
}
