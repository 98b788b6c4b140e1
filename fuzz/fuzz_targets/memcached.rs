//! Replies of a memcached server.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| redlock::backend::memcached::fuzz::replies(input));
