//! Properties of the RESP decoder for the fuzzer.

use super::resp::decode;

/// Panics unless a reply is decoded exactly when its last byte has arrived, whatever follows it.
pub fn resp(input: &[u8]) {
    let Ok(Some((frame, length))) = decode(input) else { return };
    assert_eq!(decode(&input[..length]), Ok(Some((frame, length))));
    for cut in [length / 2, length - 2, length - 1] {
        assert_eq!(decode(&input[..cut]), Ok(None));
    }
}
