//! The additions of the fourth release, b72ec48, behind the feature `testing`.

use std::hash::Hasher;

use redlock::testing::lease::{Event, Lease};
use redlock::testing::session::Request;
use redlock::{DriftFactor, FencingToken, Instant, LocksBuilder, Quorum, Ttl};

use super::*;

const _: fn(&Locks) -> u64 = redlock::testing::throttled_rounds;

functions! {
    LocksBuilder { fn max_rounds(self, rounds: usize) -> LocksBuilder; }
    Lease {
        fn acquire(
            quorum: Quorum, on: Protections, terms: (Ttl, DriftFactor, Duration), span: u32, is_shared: bool, now: Instant
        ) -> (Lease, u64);
        fn extend(&mut self, is_half: bool, memories: &[u64], now: Instant) -> (Option<FencingToken>, Vec<bool>);
        fn step(&mut self, event: Event, now: Instant) -> (bool, Vec<Request>);
        fn rounds(&self) -> usize;
        fn grants(&self) -> usize;
        fn hold(&self) -> usize;
        fn token(&self) -> Option<FencingToken>;
        fn is_valid(&self, hold: usize, now: Instant) -> bool;
        fn valid_until(&self) -> Instant;
        fn is_closing(&self) -> bool;
        fn hash_state(&self, into: &mut impl Hasher);
        fn hash_node(&self, node: usize, memory: u64, into: &mut impl Hasher);
    }
}

shapes! {
    #[non_exhaustive] enum Event {
        Granted { round: usize, node: usize, counter: u64, created_in: Option<u64> },
        TimedOut { round: usize, node: usize, deadline: Instant }, Raised { node: usize, counter: u64 },
        Revoked, Conclude, Cancel, Deliver, Offer, Begin, Drop, Shutdown
    }
}
