//! Supported operating systems, their clocks, and the minimum Rust version.
//!
//! The library is tested on Linux. It is also written for Windows and macOS, but has only been compiled for
//! them. Lock directories, Unix sockets and `testing::servers` are not available on Windows.
//! `docs/platforms.md` shows what is tested on each system. The library does not compile elsewhere, because
//! it needs a clock that keeps counting during suspend. It requires Rust 1.88 or later; raising that minimum
//! is not a breaking change.
//!
//! | | Linux | macOS | Windows |
//! |---|---|---|---|
//! | clock | `CLOCK_BOOTTIME` | `CLOCK_MONOTONIC` | `QueryPerformanceCounter` |
//! | a timer that expired during sleep fires | immediately | within about 50 ms | within about 50 ms |
//!
//! The Windows clock counts standby, hibernation and connected standby, according to Microsoft's [Acquiring
//! high-resolution time
//! stamps](https://learn.microsoft.com/windows/win32/sysinfo/acquiring-high-resolution-time-stamps).
