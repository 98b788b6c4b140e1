//! Loses, repeats and swaps replies, for the property tests of connections.

use proptest::collection::vec;
use proptest::prelude::*;

/// The fault to inject into one reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    Lose,
    Repeat,
    /// The reply arrives after the next one.
    Swap,
}

/// Faults for the first replies of a stream.
pub(crate) fn faults() -> impl Strategy<Value = Vec<Fault>> {
    let fault = prop::sample::select(&[Fault::Lose, Fault::Repeat, Fault::Swap][..]);
    vec(prop_oneof![3 => Just(Fault::None), 1 => fault], 0..12)
}

pub(crate) fn misorder<T: Clone>(replies: Vec<T>, faults: &[Fault]) -> Vec<T> {
    let mut stream = Vec::new();
    let mut swapped = None;

    for (reply, fault) in replies.into_iter().zip(faults.iter().chain(std::iter::repeat(&Fault::None))) {
        let overtaken = swapped.take();
        match fault {
            Fault::None => stream.push(reply),
            Fault::Lose => {}
            Fault::Repeat => stream.extend([reply.clone(), reply]),
            Fault::Swap => swapped = Some(reply),
        }
        stream.extend(overtaken);
    }
    stream.extend(swapped);
    stream
}
