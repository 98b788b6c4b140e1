//! Matches replies to requests. A reply is delivered only with a proof that it answers its request.
//!
//! | request | proof |
//! |---|---|
//! | a script of the lock | Its reply has the [call id](CallId) |
//! | any other command | An *echo* follows it, whose reply has an id. The reply is held until then |
//! | a script or echo that is refused | An error has no id, so it is held until a later reply with one |
//!
//! So a reply without an id is only accepted if it lies between two replies with the correct ids,
//! at the expected distance from both. That detects any single fault, except for two errors
//! swapping places. Several consecutive faults can still misattribute such a reply, which is why
//! votes, releases, inspections and period requests all use scripts.

use std::collections::VecDeque;

use fred::interfaces::Resp3Frame;
use tokio::sync::oneshot;

use super::Outcome;
use crate::backend::redis::codec::call_id::CallId;
use crate::id::Instant;

/// A request that was sent, and whose reply has not been delivered yet.
pub(super) struct Sent {
    pub(super) at: Instant,
    pub(super) proof: Proof,
    pub(super) awaited: Awaited,
}

/// How a reply proves that it answers its request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Proof {
    /// The reply contains this id. A clock reading in it is relative to `base`.
    Id { id: CallId, base: u64 },
    /// The next request is an echo, whose reply proves the position of this one.
    Echo,
    /// The command is one of the first on the connection, and its reply is only a status that
    /// safety does not rely on.
    NotNeeded,
}

/// The recipient of a reply.
pub(super) enum Awaited {
    /// A caller that awaits the reply to its command or script.
    Command(oneshot::Sender<Outcome>),
    /// One operation, whose callback is in the send queue.
    Alone,
    /// A batch with this number of operations.
    Batch(usize),
    /// A call of `echo.lua`.
    ScriptEcho,
    /// An [unknown command](CallId::unknown_command) that serves as an echo. Servers count it as an
    /// error, so it is only sent if `echo.lua` cannot be called, or after a script has failed.
    ErrorEcho,
}

/// A reply does not belong to the request that was next in line. No later reply can be trusted.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// Whether any reply on this connection had an id. If none did, the server may not be Redis.
    pub(super) has_seen_id: bool,
}

/// The state of a reply that has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// This reply and all held replies can be delivered.
    Proven,
    /// The reply has no id, so it is held until a reply with an id arrives.
    Held,
    /// A script failed with an error, which has no id. There may be no later reply with an id, so
    /// an [`Awaited::ErrorEcho`] must be sent.
    NeedsEcho,
}

/// Tracks a connection's sent requests in order, and matches replies to them.
#[derive(Default)]
pub(super) struct Matcher {
    sent: VecDeque<Sent>,
    /// The replies that have arrived but are not yet delivered. They belong to the first entries of
    /// `sent`.
    arrived: VecDeque<Resp3Frame>,
    /// The number of ids issued so far.
    calls: u64,
    has_seen_id: bool,
    /// Whether the safeguard `reply_id` is disabled.
    pub(super) trusts_order: bool,
}

impl Matcher {
    pub(super) fn next_id(&mut self) -> CallId {
        self.calls += 1;
        CallId::nth(self.calls)
    }

    pub(super) fn push(&mut self, sent: Sent) {
        self.sent.push_back(sent);
    }

    /// The request to which the next reply must belong.
    pub(super) fn expected(&self) -> Option<&Sent> {
        self.sent.get(self.arrived.len())
    }

    /// Accepts the next reply, checks it against the expected request, and strips its id.
    #[inline]
    pub(super) fn receive(&mut self, mut frame: Resp3Frame) -> Result<Arrival, Mismatch> {
        let named = CallId::of(&frame);
        if named.is_some() {
            self.has_seen_id = true;
        }

        let mismatch = Mismatch { has_seen_id: self.has_seen_id };
        let Some(sent) = self.expected() else { return Err(mismatch) };

        let arrival = match (sent.proof, named) {
            (Proof::Id { id, base }, Some(named)) if id == named || self.trusts_order => {
                named.remove(&mut frame, base);
                Arrival::Proven
            }
            _ if self.trusts_order => Arrival::Proven,
            // The reply has the id of a different call.
            (_, Some(_)) => return Err(mismatch),
            (proof, None) => self.arrival_without_id(proof, &frame).ok_or(mismatch)?,
        };

        self.arrived.push_back(frame);
        Ok(arrival)
    }

    /// Classifies a reply that has no id. Returns `None` if it cannot answer a request with this
    /// proof.
    fn arrival_without_id(&self, proof: Proof, frame: &Resp3Frame) -> Option<Arrival> {
        match proof {
            Proof::Echo => Some(Arrival::Held),
            // A status proves nothing, so only accept it while no other reply is held.
            Proof::NotNeeded if self.arrived.is_empty() && is_status(frame) => Some(Arrival::Proven),
            Proof::Id { .. } if is_error(frame) => self.on_refusal(),
            Proof::NotNeeded | Proof::Id { .. } => None,
        }
    }

    /// Classifies an error that has come in place of a reply with an id. Returns `None` for a
    /// mismatch.
    #[cold]
    fn on_refusal(&self) -> Option<Arrival> {
        let mut unanswered = self.sent.iter().skip(self.arrived.len());
        let Some(echo_distance) = unanswered.position(|sent| matches!(sent.awaited, Awaited::ErrorEcho))
        else {
            return Some(Arrival::NeedsEcho);
        };
        if echo_distance > 0 {
            return Some(Arrival::Held);
        }

        // Even the echo came back without its id. A proxy whose backend is down rejects every
        // command with the same error, so deliver the held replies if all of them are errors.
        if !self.arrived.iter().all(is_error) {
            return None;
        }
        Some(Arrival::Proven)
    }

    /// Takes the oldest request with its reply. Only to be called after [`Arrival::Proven`].
    #[inline]
    pub(super) fn take_proven(&mut self) -> Option<(Sent, Resp3Frame)> {
        let frame = self.arrived.pop_front()?;
        Some((self.sent.pop_front()?, frame))
    }

    /// The first reply that is held.
    pub(super) fn first_held(&self) -> Option<&Resp3Frame> {
        self.arrived.front()
    }

    /// Takes the oldest request, because the connection has ended.
    pub(super) fn abandon_oldest(&mut self) -> Option<Sent> {
        self.arrived.clear();
        self.sent.pop_front()
    }
}

fn is_status(frame: &Resp3Frame) -> bool {
    matches!(frame, Resp3Frame::SimpleString { .. }) || is_error(frame)
}

fn is_error(frame: &Resp3Frame) -> bool {
    matches!(frame, Resp3Frame::SimpleError { .. })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::backend::connection::misorder::{Slip, faults, misorder};

    fn error(text: String) -> Resp3Frame {
        Resp3Frame::SimpleError { data: text.into(), attributes: None }
    }

    /// Records a request, and returns the correct reply to it. `at` is the number of the request.
    fn send(matcher: &mut Matcher, at: u64, awaited: Awaited, is_refused: bool) -> Resp3Frame {
        let id = matcher.next_id();
        let (proof, reply) = match awaited {
            Awaited::Command(_) => {
                (Proof::Echo, Resp3Frame::BlobString { data: at.to_string().into(), attributes: None })
            }
            Awaited::ErrorEcho => (Proof::Id { id, base: 0 }, error(id.unknown_command())),
            _ => (Proof::Id { id, base: at }, Resp3Frame::Number { data: id.get() + 1, attributes: None }),
        };
        matcher.push(Sent { at: Instant::from_nanos(at), proof, awaited });
        if is_refused { error(at.to_string()) } else { reply }
    }

    /// Runs the requests with faults applied to their replies. For each delivered reply, returns
    /// the number of the request that got it, the number in the reply, and whether it is an error.
    fn deliveries(requests: &[(bool, bool)], has_echo: bool, faults: &[Slip]) -> Vec<(u64, u64, bool)> {
        let (mut matcher, mut replies, mut delivered) = (Matcher::default(), Vec::new(), Vec::new());
        for (&(is_script, is_refused), at) in requests.iter().zip(0..) {
            let awaited = if is_script { Awaited::Alone } else { Awaited::Command(oneshot::channel().0) };
            replies.push(send(&mut matcher, at, awaited, is_refused));
            if !is_script {
                let echo = if has_echo { Awaited::ScriptEcho } else { Awaited::ErrorEcho };
                replies.push(send(&mut matcher, at, echo, false));
            }
        }
        let mut stream = VecDeque::from(misorder(replies, faults));
        while let Some(Ok(arrival)) = stream.pop_front().map(|reply| matcher.receive(reply)) {
            match arrival {
                Arrival::Held => {}
                Arrival::NeedsEcho => stream.push_back(send(&mut matcher, 0, Awaited::ErrorEcho, false)),
                Arrival::Proven => {
                    let proven = std::iter::from_fn(|| matcher.take_proven());
                    let requested = proven
                        .filter(|(sent, _)| matches!(sent.awaited, Awaited::Alone | Awaited::Command(_)));
                    delivered.extend(requested.map(|(sent, reply)| {
                        let number = match &reply {
                            Resp3Frame::Number { data, .. } => data.unsigned_abs() - 1,
                            Resp3Frame::SimpleError { data, .. } => data.parse().unwrap(),
                            text => crate::backend::redis::codec::reply::text(text).unwrap().parse().unwrap(),
                        };
                        (sent.at.as_nanos(), number, is_error(&reply))
                    }));
                }
            }
        }
        delivered
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2_000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default()
        })]

        #[test]
        fn script_never_gets_the_result_of_another_request(
            requests in vec(any::<(bool, bool)>(), 1..8), has_echo: bool, faults in faults(),
        ) {
            let count = faults.iter().filter(|fault| **fault != Slip::None).count();
            let delivered = deliveries(&requests, has_echo, &faults);
            prop_assert!(count > 0 || delivered.len() == requests.len());
            for (request, reply, is_error) in delivered {
                let (is_script, is_refused) = requests[request as usize];
                let is_beyond_the_proof = is_error && is_refused || count > 1 && (is_error || !is_script);
                prop_assert!(request == reply || is_beyond_the_proof, "request {} got reply {}", request, reply);
            }
        }
    }

    /// Feeds the replies to a matcher, and returns how it classifies the last one. `None` means a
    /// mismatch.
    fn last_arrival(exchanges: Vec<(Proof, Awaited, Resp3Frame)>) -> Option<Arrival> {
        let mut matcher = Matcher::default();
        let mut replies = Vec::new();
        for (proof, awaited, reply) in exchanges {
            matcher.push(Sent { at: Instant::default(), proof, awaited });
            replies.push(reply);
        }

        let mut arrival = None;
        for reply in replies {
            arrival = Some(matcher.receive(reply).ok()?);
        }
        arrival
    }

    #[test]
    fn reply_without_an_id_proves_no_result() {
        let numbered = Proof::Id { id: CallId::nth(1), base: 0 };
        let error = Resp3Frame::SimpleError { data: "ERR".into(), attributes: None };
        assert_eq!(last_arrival(vec![(numbered, Awaited::Alone, Resp3Frame::Null)]), None);
        assert_eq!(last_arrival(vec![(Proof::NotNeeded, Awaited::Alone, Resp3Frame::Null)]), None);

        for (proof, awaited) in [(Proof::NotNeeded, Awaited::Alone), (numbered, Awaited::ErrorEcho)] {
            let held_result = (Proof::Echo, Awaited::Alone, Resp3Frame::Null);
            let held_error = (Proof::Echo, Awaited::Alone, error.clone());
            assert_eq!(last_arrival(vec![held_result, held_error, (proof, awaited, error.clone())]), None);
        }
    }
}
