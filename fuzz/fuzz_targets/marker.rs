//! The marker that a node stores.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| redlock::backend::fuzz::marker(input));
