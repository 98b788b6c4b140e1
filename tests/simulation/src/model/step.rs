//! The possible steps and their effects.

use redlock::testing::lease::{Event, Lease as Machine};
use redlock::{Protections, Quorum};

use super::Bound;
use super::bound::{instant, tick};
use super::node::Reply;
use super::state::{Broken, Caller, Lease, Memory, NODES, Owner, Request, State, What};

/// One step. Clients and nodes are counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Tick,
    /// A client begins a round of acquire.
    Ask(usize),
    /// A node runs a request. The reply arrives or is lost.
    Deliver {
        request: Request,
        heard: bool,
    },
    /// A client takes the outcome of its round: it holds the lock, or has extended it.
    Conclude(usize),
    /// A client drops its acquisition.
    GiveUp(usize),
    Extend {
        client: usize,
        short: bool,
    },
    /// An acquisition returns its guard.
    Receive(usize),
    /// A holder offers the lease to a waiter in its process. Without `lifecycle`, the waiter also
    /// receives it.
    HandOff(usize),
    /// An acquisition offers its lease to a waiter in its process, before any caller has received
    /// the hold.
    SetAside(usize),
    /// The waiter takes the offered lease.
    Begin(usize),
    Release(usize),
    Shutdown(usize),
    /// An operator replaces a node's key with its tombstone.
    Revoke(usize),
    /// A node is flushed.
    Flush(usize),
    /// A client detects a node's data loss, and writes a marker.
    Mark(usize),
    /// A client reads the other nodes' highest counters for a node in quarantine.
    AskCounterBounds(usize),
    Admit(usize),
}

impl State {
    pub(super) fn steps(&self, bound: &Bound, on: &Protections, steps: &mut Vec<Step>) {
        if self.broken.is_some() {
            return;
        }
        if self.now < bound.horizon {
            steps.push(Step::Tick);
        }
        for (index, client) in self.clients.iter().enumerate() {
            match &client.lease {
                None if client.rounds < bound.rounds && !client.is_shut_down => steps.push(Step::Ask(index)),
                None => {}
                Some(lease) => self.steps_of_lease(index, lease, bound, steps),
            }
            if bound.lifecycle && client.lease.is_some() && !client.is_shut_down {
                steps.push(Step::Shutdown(index));
            }
        }
        for &request in &self.flying {
            let mut node = self.nodes[request.node];
            if node.run(&request, self.now, bound, on).is_some() {
                if self.lease_of(request.owner).is_some() && !matches!(request.what, What::Release { .. }) {
                    steps.push(Step::Deliver { request, heard: true });
                }
                steps.push(Step::Deliver { request, heard: false });
            }
        }
        self.steps_of_memories(bound, on, steps);
    }

    fn steps_of_lease(&self, index: usize, lease: &Lease, bound: &Bound, steps: &mut Vec<Step>) {
        let accepts = |events: &[Event]| {
            let mut machine = lease.machine.clone();
            events.iter().all(|&event| machine.handle(event, instant(self.now)).0)
        };
        if (lease.caller == Caller::AwaitsVotes || lease.is_extending) && accepts(&[Event::Conclude]) {
            steps.push(Step::Conclude(index));
        }
        steps.push(if lease.caller == Caller::Works { Step::Release(index) } else { Step::GiveUp(index) });
        let handoff: &[Event] = if bound.lifecycle { &[Event::Offer] } else { &[Event::Offer, Event::Begin] };
        match lease.caller {
            Caller::AwaitsDelivery if accepts(&[Event::Deliver]) => steps.push(Step::Receive(index)),
            Caller::Works if bound.span > 1 && accepts(handoff) => steps.push(Step::HandOff(index)),
            Caller::Waits if accepts(&[Event::Begin]) => steps.push(Step::Begin(index)),
            _ => {}
        }
        if lease.caller == Caller::AwaitsDelivery {
            steps.push(Step::SetAside(index));
        }
        let is_valid = lease.machine.is_valid(lease.machine.hold(), instant(self.now));
        if is_valid && lease.machine.rounds() <= bound.extensions.into() {
            steps.push(Step::Extend { client: index, short: false });
            if bound.short {
                steps.push(Step::Extend { client: index, short: true });
            }
        }
    }

    fn steps_of_memories(&self, bound: &Bound, on: &Protections, steps: &mut Vec<Step>) {
        for (index, node) in self.nodes.iter().enumerate() {
            if self.revocations > 0 && node.key.is_some_and(|key| !key.is_tombstone) {
                steps.push(Step::Revoke(index));
            }
            if self.may_forget(index, bound) {
                steps.push(Step::Flush(index));
            }
            match node.memory {
                Memory::Admitted => {}
                Memory::Unmarked => steps.push(Step::Mark(index)),
                Memory::Quarantined { floor, until, .. } => {
                    // Wait for the end of the quarantine. Until then, a round with a vote from
                    // before the data loss can store its token.
                    if bound.span > 0
                        && self.now >= until
                        && self.floor(index, on).is_some_and(|now| Some(now) != floor)
                    {
                        steps.push(Step::AskCounterBounds(index));
                    }
                    if self.now >= until && (bound.span == 0 || floor.is_some()) {
                        steps.push(Step::Admit(index));
                    }
                }
            }
        }
    }

    /// Whether a node may be flushed now, which is always so without tokens. With tokens, a
    /// majority must not lose its data without a renewal in between. Token order would then rest on
    /// clocks, which are not modelled.
    fn may_forget(&self, index: usize, bound: &Bound) -> bool {
        let others = || self.nodes.iter().enumerate().filter(|(other, _)| *other != index);
        let is_stored =
            |memory| matches!(memory, Memory::Admitted | Memory::Quarantined { renewed: true, .. });
        let has_something = self.nodes[index].memory != Memory::Unmarked;
        self.flushes > 0
            && has_something
            && (bound.span == 0 || others().all(|(_, node)| is_stored(node.memory)))
    }

    /// The floor for a node's counters, if it can be determined.
    fn floor(&self, index: usize, on: &Protections) -> Option<u8> {
        if !on.fence_floor {
            return Some(self.nodes[index].counter);
        }
        // Clients do not read the counters of a node without a marker.
        let known = || self.nodes.iter().filter(|node| node.memory != Memory::Unmarked);
        known().map(|node| node.counter).max()
    }

    /// The lease that an owner token is in use for.
    fn lease_of(&self, owner: Owner) -> Option<&Lease> {
        self.clients[usize::from(owner.client)].lease.as_ref().filter(|lease| lease.owner == owner)
    }

    pub(super) fn after(&self, step: Step, bound: &Bound, on: &Protections) -> Self {
        let mut next = self.clone();
        match step {
            Step::Tick => next.now += 1,
            Step::Ask(client) => next.ask(client, bound, on),
            Step::Deliver { request, heard } => next.deliver(request, heard, bound, on),
            Step::Conclude(client) => next.conclude(client, bound, on),
            Step::GiveUp(client) | Step::Release(client) => next.close(client, bound, on),
            Step::Extend { client, short } => next.extend(client, short),
            Step::Receive(client) => next.receive(client, bound, on),
            Step::HandOff(client) => next.hand_off(client, bound, on),
            Step::SetAside(client) => next.set_aside(client, bound, on),
            Step::Begin(client) => next.begin_hold(client, bound, on),
            Step::Shutdown(client) => {
                next.clients[client].is_shut_down = true;
                next.send(client, Event::Shutdown, bound, on);
            }
            Step::Revoke(node) => {
                next.revocations -= 1;
                next.nodes[node].key.iter_mut().for_each(|key| key.is_tombstone = true);
            }
            Step::Flush(node) => next.flush(node),
            Step::Mark(node) => next.nodes[node].mark(self.now, bound, on),
            Step::AskCounterBounds(node) => {
                let said = self.floor(node, on);
                if let Memory::Quarantined { floor, .. } = &mut next.nodes[node].memory {
                    *floor = said;
                }
            }
            Step::Admit(index) => {
                let node = &mut next.nodes[index];
                if let Memory::Quarantined { floor, .. } = node.memory {
                    node.counter = node.counter.max(floor.unwrap_or(0));
                }
                node.memory = Memory::Admitted;
            }
        }
        next.settle(bound, on);
        next
    }

    fn ask(&mut self, index: usize, bound: &Bound, on: &Protections) {
        let now = self.now;
        let client = &mut self.clients[index];
        client.rounds += 1;
        if on.fresh_owner || client.draws == 0 {
            client.draws += 1;
        }
        let owner = Owner { client: to_u8(index), draw: client.draws - 1 };
        let deadline = now + bound.node_timeout;
        let quorum = Quorum::majority(NODES).expect("there are nodes");
        let (machine, span) =
            Machine::acquire(quorum, *on, bound.timing(), bound.span.into(), client.is_reader, instant(now));
        client.lease = Some(Lease {
            owner,
            started: now,
            machine,
            caller: Caller::AwaitsVotes,
            delivered: 0,
            is_extending: false,
            over: deadline,
        });
        self.settled.retain(|(settled, _)| *settled != owner);
        let what = What::Acquire { deadline, span: to_u8(span) };
        self.flying.extend((0..NODES).map(|node| Request { node, owner, what }));
    }

    fn deliver(&mut self, request: Request, heard: bool, bound: &Bound, on: &Protections) {
        let Request { node, owner, what } = request;
        let had_key = self.nodes[node].has(owner);
        let reply = self.nodes[node].run(&request, self.now, bound, on);
        self.flying.retain(|other| *other != request);
        match (what, reply) {
            (What::Release { over }, Some(Reply::Released))
                if self.now > over && self.lease_of(owner).is_none() =>
            {
                self.settled.push((owner, node));
            }
            (_, Some(Reply::Granted(_))) if !had_key && self.settled.contains(&(owner, node)) => {
                self.broken = Some(Broken::Ghost);
            }
            _ => {}
        }
        let event = reply.and_then(|reply| self.event_of(request, reply, heard));
        if let Some(event) = event.filter(|_| self.lease_of(owner).is_some()) {
            self.send(owner.client.into(), event, bound, on);
        }
    }

    /// The event for a reply that arrives, or for its loss.
    fn event_of(&self, Request { node, what, .. }: Request, reply: Reply, heard: bool) -> Option<Event> {
        let round = if let What::Extend { round, .. } = what { round.into() } else { 0 };
        match (reply, what) {
            (Reply::Granted(counter), What::Raise { .. }) if heard => {
                Some(Event::Raised { node, counter: counter.into() })
            }
            (Reply::Granted(counter), _) if heard => {
                let created_in = what.creates().then_some(self.nodes[node].incarnation.into());
                Some(Event::Granted { round, node, counter: counter.into(), created_in })
            }
            (Reply::Granted(_), _) if what.creates() => {
                Some(Event::TimedOut { round, node, deadline: instant(what.deadline()?) })
            }
            (Reply::Revoked, _) if heard => Some(Event::Revoked),
            _ => None,
        }
    }

    fn lease(&mut self, index: usize) -> &mut Lease {
        self.clients[index].lease.as_mut().expect("only a client with a lease takes this step")
    }

    fn conclude(&mut self, index: usize, bound: &Bound, on: &Protections) {
        let now = self.now;
        let had_expired = self.lease(index).has_expired(now);
        self.send(index, Event::Conclude, bound, on);
        let lease = self.lease(index);
        if lease.caller != Caller::AwaitsVotes {
            lease.is_extending = false;
            if had_expired {
                self.broken = Some(Broken::Revived);
            }
        } else if lease.machine.clone().handle(Event::Deliver, instant(now)).0 {
            self.await_delivery(index, bound, on);
        } else {
            // The grant is too old for a hold.
            lease.caller = Caller::Waits;
        }
    }

    fn await_delivery(&mut self, index: usize, bound: &Bound, on: &Protections) {
        self.lease(index).caller = Caller::AwaitsDelivery;
        if !bound.lifecycle {
            self.receive(index, bound, on);
        }
    }

    fn receive(&mut self, index: usize, bound: &Bound, on: &Protections) {
        self.send(index, Event::Deliver, bound, on);
        let (now, is_reader) = (instant(self.now), self.clients[index].is_reader);
        let lease = self.lease(index);
        let hold = lease.machine.hold();
        (lease.caller, lease.delivered) = (Caller::Works, hold + 1);
        if let Some(token) = lease.machine.token().filter(|_| lease.machine.is_valid(hold, now)) {
            self.hand_out(to_u8(token.get()), is_reader);
        }
        if self.clients[index].is_shut_down {
            self.broken = Some(Broken::LateDelivery);
        }
    }

    /// The tokens of readers are ordered only against those of writers.
    fn hand_out(&mut self, token: u8, is_reader: bool) {
        if token <= if is_reader { self.highest_writer } else { self.highest } {
            self.broken = Some(Broken::TokenOrder);
        }
        self.highest = self.highest.max(token);
        if !is_reader {
            self.highest_writer = self.highest_writer.max(token);
        }
    }

    fn hand_off(&mut self, index: usize, bound: &Bound, on: &Protections) {
        self.send(index, Event::Offer, bound, on);
        self.lease(index).caller = Caller::Waits;
        if !bound.lifecycle {
            self.begin_hold(index, bound, on);
        }
    }

    fn set_aside(&mut self, index: usize, bound: &Bound, on: &Protections) {
        self.send(index, Event::SetAside, bound, on);
        self.lease(index).caller = Caller::Waits;
    }

    fn begin_hold(&mut self, index: usize, bound: &Bound, on: &Protections) {
        self.send(index, Event::Begin, bound, on);
        let left = tick(self.lease(index).machine.valid_until()).saturating_sub(self.now);
        if 2 * left <= bound.ttl {
            self.broken = Some(Broken::ShortHold);
        }
        // The waiter is always a writer.
        if self.clients[index].is_reader {
            self.broken = Some(Broken::WriterOnSharedLease);
        }
        self.await_delivery(index, bound, on);
    }

    fn extend(&mut self, index: usize, short: bool) {
        let (now, memories) = (instant(self.now), self.nodes.map(|node| node.incarnation.into()));
        let lease = self.lease(index);
        let deadline = tick(lease.machine.valid_until());
        let (token, restored) = lease.machine.extend(short, &memories, now);
        let (round, to) = (to_u8(lease.machine.rounds() - 1), token.map(|token| to_u8(token.get())));
        lease.is_extending = true;
        lease.over = lease.over.max(deadline);
        let owner = lease.owner;
        let request = |(node, restore)| {
            let what = What::Extend { deadline, round, short, restore, to };
            Request { node, owner, what }
        };
        self.flying.extend(restored.into_iter().enumerate().map(request));
    }

    fn flush(&mut self, node: usize) {
        self.flushes -= 1;
        self.nodes[node].flush();
    }
}

fn to_u8(number: impl TryInto<u8>) -> u8 {
    number.try_into().ok().expect("all numbers of the model are small")
}
