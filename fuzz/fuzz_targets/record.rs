//! The files in a lock directory.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| redlock::backend::file::fuzz::record(input));
