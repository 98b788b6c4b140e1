//! Supported operating systems, their clocks, and the minimum Rust version.
//!
//! The library is tested on Linux. It is also written for Windows and macOS, but has only been
//! compiled for them. Lock directories, Unix sockets and `testing::servers` are not available on
//! Windows. `docs/internals/testing.md` shows what is tested on each system. The library does not
//! compile elsewhere, because it needs a clock that keeps counting during suspend. It requires Rust
//! 1.100 or later; raising that minimum is not a breaking change.
//!
//! | | Linux | macOS | Windows |
//! |---|---|---|---|
//! | clock | `CLOCK_BOOTTIME` | `CLOCK_MONOTONIC` | `QueryPerformanceCounter` |
//! | a timer that expired during sleep fires | immediately | within about 50 ms | within about 50 ms |
//!
//! The Windows clock counts standby, hibernation and connected standby, according to Microsoft's
//! [Acquiring high-resolution time stamps](https://learn.microsoft.com/windows/win32/sysinfo/acquiring-high-resolution-time-stamps).
//!
//! # What the checks cover
//! The checks for macOS, Arm and Windows all run on x86-64 Linux, so they have these limits:
//!
//! * **macOS:** `cargo check` does not link, and the TLS libraries' C code is skipped. The `run`
//!   and `elect` tests exercise their macOS code on Linux, with `REDLOCK_BUILD_PORTABLE=1`.
//! * **Arm:** an emulator on x86-64 does not reproduce Arm's weaker memory ordering. No archive was
//!   built for Arm.
//! * **Windows:** `cargo check` does not link or run anything.
//!
//! # Sandboxes
//! | system | limit | what to do |
//! |---|---|---|
//! | a filter that forbids `timerfd_create` | No client can start | Allow that call |
//! | systemd's `ProcSubset=pid`, and gVisor of 2022 | Locks in a directory fail, because they need the boot id | Set `ProcSubset=all`, or use another store |
//! | a filter that forbids `prctl` | `redlock run` and `elect` exit with 78 | Allow that call, or use the library |
//! | qemu-user 7.2, and gVisor of 2022 | The processes of `redlock run` and `elect` can outlive the lock. Both warn about that | Start the service with `exec`. To avoid qemu, use an image for the machine's own architecture |
//!
//! # Windows
//! * **Timers** follow the system's tick of up to 16 ms. Shorter pauses and timeouts last until the
//!   next tick.
//! * **The feature `file` compiles,** so a team needs only one manifest. Give Windows machines
//!   other nodes, such as a Redis on `127.0.0.1`. Without nodes, `quick-start` locks in memory.
//! * **Paths in a configuration file** need single quotes, as in `caFile = 'C:\certs\ca.pem'`. In
//!   double quotes, TOML reads a backslash as an escape.
//! * **A checkout** works without symbolic links. `./run-tests --quick` needs Git Bash.
