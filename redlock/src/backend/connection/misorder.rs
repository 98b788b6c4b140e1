//! Loses, repeats and swaps replies, for the property tests of connections.

use proptest::collection::vec;
use proptest::prelude::*;

/// The fault to inject into one reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slip {
    None,
    Lose,
    Repeat,
    /// The reply arrives after the next one.
    Swap,
}

/// Faults for the first replies of a stream.
pub(crate) fn faults() -> impl Strategy<Value = Vec<Slip>> {
    let fault = prop::sample::select(&[Slip::Lose, Slip::Repeat, Slip::Swap][..]);
    vec(prop_oneof![3 => Just(Slip::None), 1 => fault], 0..12)
}

pub(crate) fn misorder<T: Clone>(replies: Vec<T>, faults: &[Slip]) -> Vec<T> {
    let mut stream = Vec::new();
    let mut swapped = None;

    for (reply, fault) in replies.into_iter().zip(faults.iter().chain(std::iter::repeat(&Slip::None))) {
        let overtaken = swapped.take();
        match fault {
            Slip::None => stream.push(reply),
            Slip::Lose => {}
            Slip::Repeat => stream.extend([reply.clone(), reply]),
            Slip::Swap => swapped = Some(reply),
        }
        stream.extend(overtaken);
    }
    stream.extend(swapped);
    stream
}
