//! Fuzz targets for the directory's record formats.

use super::name::{Key, hash, name_of};
use super::record::{decode_number, encode_number};
use crate::backend::record::rules::Record;
use crate::node::Description;

/// Checks that any record that decodes also survives a round trip, and that any description does
/// too. Panics otherwise.
pub fn record(input: &[u8]) {
    round_trip(input);
    // Try again with a valid checksum, which a fuzzer cannot guess.
    round_trip(&[input, format!("check {:032x}\n", hash(input)).as_bytes()].concat());

    let key = Key::new("redlock", b"job");
    let record = Record { description: Description::from_stored(input), ..Record::default() };
    assert_eq!(Record::decode(&record.encode(&key), &key), Some(record));
}

fn round_trip(bytes: &[u8]) {
    if let Some(number) = decode_number(bytes) {
        assert_eq!(encode_number(number), bytes);
    }
    let Some(key) = Record::key_text(bytes).map(|text| Key::from_text(&text)) else { return };
    if let Some(name) = name_of("redlock", &key.text) {
        assert_eq!(name_of("redlock", &Key::new("redlock", name.as_bytes()).text), Some(name));
    }
    if let Some(record) = Record::decode_any(bytes, &key.file) {
        assert_eq!(Record::decode(&record.encode(&key), &key), Some(record));
    }
}
