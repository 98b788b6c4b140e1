//! Replies of a Redis server.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| redlock::backend::redis::fuzz::resp(input));
