//! Gives a server its own wall clock. The clock is stored in a file that the server process maps.
//!
//! A library that is preloaded into the server reads the file whenever the server asks for the
//! time. The layout must match `tests/kit/clock_shim/shim.rs`.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::mutex::lock;

/// A change of a server's wall clock; see
/// [`RedisServer::step_clock`](super::RedisServer::step_clock).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockStep {
    /// Sets the clock forward by this much.
    Forward(Duration),
    /// Sets the clock back by this much.
    Back(Duration),
}

/// The environment variable that tells the preloaded library where the file is.
const VARIABLE: &str = "REDLOCK_CLOCK_FILE";

/// Counts the changes, modulo 256. The lowest bit selects the current reading. It is a single byte,
/// so the server never sees a partly written value, and the selected reading was written completely
/// before.
const GENERATION_AT: u64 = 0;
/// The id of the process that has mapped the file, as a u32 that the library writes.
const USER_AT: u64 = 4;
const READINGS_AT: [u64; 2] = [8, 32];
const LENGTH: u64 = 56;

/// A clock that survives restarts of its server.
#[derive(Debug)]
pub(super) struct ServerClock {
    /// The library to preload.
    pub(super) shim: PathBuf,
    path: PathBuf,
    file: File,
    current: Mutex<Current>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Current {
    generation: u8,
    reading: Reading,
}

/// The error of the clock, in nanoseconds. It was `offset` when the monotonic clock showed `base`,
/// and has changed since by `rate_ppm` millionths of the passed time.
#[derive(Debug, Clone, Copy, Default)]
struct Reading {
    offset: i64,
    base: i64,
    rate_ppm: i32,
}

impl ServerClock {
    /// Creates the file, with the machine's time.
    pub(super) fn create(shim: &Path, path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
        file.set_len(LENGTH)?;
        Ok(Self { shim: shim.to_owned(), path, file, current: Mutex::default() })
    }

    /// Makes the process of `command` use this clock.
    pub(super) fn preload(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.shim).env(VARIABLE, &self.path);
    }

    /// Whether the process has loaded the library and mapped this file.
    pub(super) fn is_used_by(&self, pid: u32) -> io::Result<bool> {
        let mut user = [0; 4];
        self.file.read_exact_at(&mut user, USER_AT)?;
        Ok(u32::from_ne_bytes(user) == pid)
    }

    pub(super) fn step(&self, step: ClockStep) -> io::Result<()> {
        let nanos = match step {
            ClockStep::Forward(by) => nanos(by)?,
            ClockStep::Back(by) => -nanos(by)?,
        };

        self.change(|reading| {
            reading.offset = reading.offset.checked_add(nanos).ok_or_else(too_far)?;
            Ok(())
        })
    }

    pub(super) fn set(&self, at: SystemTime) -> io::Result<()> {
        let wanted = nanos(at.duration_since(UNIX_EPOCH).map_err(|_| too_far())?)?;
        self.change(|reading| {
            reading.offset = wanted - nanos_of(ClockId::Realtime);
            Ok(())
        })
    }

    pub(super) fn slew(&self, rate_ppm: i32) -> io::Result<()> {
        self.change(|reading| {
            reading.rate_ppm = rate_ppm;
            Ok(())
        })
    }

    /// Sets the clock to the time and rate of another one. Later changes of that one have no effect
    /// here.
    pub(super) fn copy(&self, other: &Self) -> io::Result<()> {
        let shown = lock(&other.current).reading;
        self.change(|reading| {
            *reading = shown.at(reading.base);
            Ok(())
        })
    }

    /// Changes the current reading. After an error the clock is unchanged.
    fn change(&self, change: impl FnOnce(&mut Reading) -> io::Result<()>) -> io::Result<()> {
        let mut current = lock(&self.current);
        let mut reading = current.reading.at(nanos_of(ClockId::Monotonic));
        change(&mut reading)?;

        let shown = nanos_of(ClockId::Realtime).checked_add(reading.offset);
        if shown.is_none_or(|shown| shown < 0) {
            return Err(too_far());
        }

        // The generation selects the reading, so it is written last.
        let generation = current.generation.wrapping_add(1);
        self.file.write_all_at(&reading.to_bytes(), READINGS_AT[usize::from(generation % 2)])?;
        self.file.write_all_at(&[generation], GENERATION_AT)?;
        *current = Current { generation, reading };
        Ok(())
    }
}

impl Reading {
    /// The same clock, with the effect of its rate until `now` included in the offset.
    fn at(self, now: i64) -> Self {
        let passed = i128::from(now - self.base);
        let gained = passed * i128::from(self.rate_ppm) / 1_000_000;
        let offset = self.offset.saturating_add(i64::try_from(gained).unwrap_or(i64::MAX));
        Self { offset, base: now, ..self }
    }

    fn to_bytes(self) -> Vec<u8> {
        [self.offset, self.base, i64::from(self.rate_ppm)]
            .iter()
            .flat_map(|part| part.to_ne_bytes())
            .collect()
    }
}

fn nanos_of(clock: ClockId) -> i64 {
    let now = clock_gettime(clock);
    now.tv_sec.saturating_mul(1_000_000_000).saturating_add(now.tv_nsec)
}

fn nanos(duration: Duration) -> io::Result<i64> {
    i64::try_from(duration.as_nanos()).map_err(|_| too_far())
}

fn too_far() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "a server's clock shows times from 1970 to 2262")
}
