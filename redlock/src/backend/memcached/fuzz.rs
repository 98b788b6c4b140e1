//! Properties of the memcached decoder for the fuzzer.

use super::codec::{Decoder, ProtocolError, Response};

/// Panics if the decoded replies depend on how the input is split into reads.
pub fn replies(input: &[u8]) {
    let whole = decode(input, usize::MAX);
    for read_size in [1, 7] {
        assert_eq!(decode(input, read_size), whole);
    }
}

/// Decodes up to and including the first error.
fn decode(input: &[u8], read_size: usize) -> Vec<Result<Response, ProtocolError>> {
    let mut decoder = Decoder::default();
    let mut replies = Vec::new();
    for read in input.chunks(read_size) {
        decoder.feed(read);
        while let Some(reply) = decoder.next().transpose() {
            replies.push(reply);
            if let Some(Err(_)) = replies.last() {
                return replies;
            }
        }
    }
    replies
}
