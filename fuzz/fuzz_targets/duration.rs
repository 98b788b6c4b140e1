//! Durations of the configuration and the command line: they survive printing, and their parts add
//! up.
#![no_main]

use redlock::config::parse_duration;

libfuzzer_sys::fuzz_target!(|input: &str| {
    let Ok(duration) = parse_duration(input) else { return };
    assert_eq!(parse_duration(&format!("{duration:?}")), Ok(duration));
    assert_eq!(parse_duration(&input.repeat(2)).ok(), duration.checked_mul(2));
});
