//! Properties of the pure protocol code that hold for any order, number and repetition of replies.

mod accounts;
mod backoffs;
mod clocks;
mod floors;
mod rounds;
mod sizes;
mod validities;
mod votes;

use proptest::prelude::*;
use proptest::test_runner::RngAlgorithm;

use super::Quorum;
use crate::id::Instant;

fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

/// Runs `cases` cases, or `PROPTEST_CASES`. Unoptimised, the default generator takes most of a
/// test's time.
fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, rng_algorithm: RngAlgorithm::XorShift, ..ProptestConfig::default() }
}

/// Any quorum of up to nine nodes.
fn quorum() -> impl Strategy<Value = Quorum> {
    (1..=9_usize)
        .prop_flat_map(|nodes| (Just(nodes), nodes / 2 + 1..=nodes))
        .prop_map(|(nodes, size)| Quorum::new(nodes, size).unwrap())
}

/// A quorum, with replies in any order. Some are repeated or missing, or come from nodes that do
/// not exist.
fn quorum_and_replies<T: std::fmt::Debug + Clone + 'static>(
    reply: impl Strategy<Value = T> + Clone + 'static,
) -> impl Strategy<Value = (Quorum, Vec<(usize, T)>)> {
    quorum().prop_flat_map(move |quorum| {
        let node = prop_oneof![9 => 0..quorum.nodes(), 1 => any::<usize>()];
        (Just(quorum), prop::collection::vec((node, reply.clone()), 0..30))
    })
}

/// The replies that count: the first one of each node.
fn first_replies<T: Clone>(quorum: Quorum, replies: &[(usize, T)]) -> Vec<Option<T>> {
    let first = |node| replies.iter().find(|(from, _)| *from == node).map(|(_, reply)| reply.clone());
    (0..quorum.nodes()).map(first).collect()
}

/// Every way to fill in the missing replies.
fn completions<T: Clone>(replies: &[Option<T>], possible: &[T]) -> Vec<Vec<T>> {
    replies.iter().fold(vec![Vec::new()], |all, reply| {
        let choices = reply.as_ref().map_or(possible, std::slice::from_ref);
        let extend = |done: &Vec<T>| {
            choices
                .iter()
                .map(|choice| [&done[..], std::slice::from_ref(choice)].concat())
                .collect::<Vec<_>>()
        };
        all.iter().flat_map(extend).collect()
    })
}
