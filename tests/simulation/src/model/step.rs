//! What can happen next, and what becomes of it.

use redlock::testing::session::{Asked, Request as Due, Session};
use redlock::{Protections, Quorum};

use super::Bound;
use super::node::Answer;
use super::state::{Broken, Lease, Memory, NODES, Owner, Request, State, Time, What};

/// One step. Clients and nodes are counted from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Tick,
    /// A client begins a round of acquire.
    Ask(usize),
    /// A node carries a request out; the client hears of it, or never does.
    Deliver {
        request: Request,
        heard: bool,
    },
    /// A client takes the outcome of its round: it holds the lock, or has extended it.
    Conclude(usize),
    GiveUp(usize),
    Extend {
        client: usize,
        short: bool,
    },
    /// A holder gives the lock to the next one in its process, with the next token of the span.
    HandOff(usize),
    Release(usize),
    /// A node is told to forget everything.
    Flush(usize),
    /// Somebody sees that a node has forgotten, and makes a marker.
    Mark(usize),
    /// Somebody asks the others how far their counters have come, for a node in quarantine.
    AskCeilings(usize),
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
                None if client.rounds < bound.rounds => steps.push(Step::Ask(index)),
                None => {}
                Some(lease) => self.steps_of_lease(index, lease, bound, steps),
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
        let is_open = lease.tokens.is_none() || lease.is_extending;
        if is_open && lease.session.clone().conclude(self.now.into()).is_some() {
            steps.push(Step::Conclude(index));
        }
        let Some((token, top)) = lease.tokens else { return steps.push(Step::GiveUp(index)) };
        if lease.is_valid(self.now) {
            if lease.session.rounds() <= bound.extensions.into() {
                steps.push(Step::Extend { client: index, short: false });
                if bound.short {
                    steps.push(Step::Extend { client: index, short: true });
                }
            }
            if token < top {
                steps.push(Step::HandOff(index));
            }
            steps.push(Step::Release(index));
        }
    }

    fn steps_of_memories(&self, bound: &Bound, on: &Protections, steps: &mut Vec<Step>) {
        for (index, node) in self.nodes.iter().enumerate() {
            if self.may_forget(index, bound) {
                steps.push(Step::Flush(index));
            }
            match node.memory {
                Memory::Admitted => {}
                Memory::Unmarked => steps.push(Step::Mark(index)),
                Memory::Quarantined { floor, until, .. } => {
                    // Not before its quarantine is over: a round that counts a vote of the lost memory stores its token until then.
                    if bound.span > 0
                        && self.now >= until
                        && self.floor(index, on).is_some_and(|now| Some(now) != floor)
                    {
                        steps.push(Step::AskCeilings(index));
                    }
                    if self.now >= until && (bound.span == 0 || floor.is_some()) {
                        steps.push(Step::Admit(index));
                    }
                }
            }
        }
    }

    /// Whether a node may be told to forget now. Without tokens any may at any time. With tokens a majority must not forget at
    /// once, without a renewal between: that is what the order of tokens assumes (or it rests on clocks, which are not
    /// modelled).
    fn may_forget(&self, index: usize, bound: &Bound) -> bool {
        let others = || self.nodes.iter().enumerate().filter(|(other, _)| *other != index);
        let is_stored =
            |memory| matches!(memory, Memory::Admitted | Memory::Quarantined { renewed: true, .. });
        let has_something = self.nodes[index].memory != Memory::Unmarked;
        self.flushes > 0
            && has_something
            && (bound.span == 0 || others().all(|(_, node)| is_stored(node.memory)))
    }

    /// Where a node's counters are to begin, if it can be said (`quorum::restart::floor`).
    fn floor(&self, index: usize, on: &Protections) -> Option<u8> {
        if !on.fence_floor {
            return Some(self.nodes[index].counter);
        }
        // Of a node without a marker nobody asks for its counters.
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
            Step::Conclude(client) => next.conclude(client, bound),
            Step::GiveUp(client) | Step::Release(client) => next.close(client),
            Step::Extend { client, short } => next.extend(client, short, bound, on),
            Step::HandOff(client) => next.hand_off(client, on),
            Step::Flush(node) => next.flush(node),
            Step::Mark(node) => next.nodes[node].mark(self.now, bound, on),
            Step::AskCeilings(node) => {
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
        let asked = Asked {
            deadline: deadline.into(),
            keeps_for: bound.life(false).into(),
            valid_until: (now + bound.validity(on)).into(),
        };
        let quorum = Quorum::majority(NODES).expect("there are nodes");
        let session = Session::acquire(quorum, *on, asked, bound.span > 0);
        client.lease =
            Some(Lease { owner, started: now, session, tokens: None, is_extending: false, over: deadline });
        self.settled.retain(|(settled, _)| *settled != owner);
        let what = What::Acquire { deadline };
        self.flying.extend((0..NODES).map(|node| Request { node, owner, what }));
    }

    fn deliver(&mut self, request: Request, heard: bool, bound: &Bound, on: &Protections) {
        let Request { node, owner, what } = request;
        let had_key = self.nodes[node].key.is_some_and(|key| key.owner == owner);
        let answer = self.nodes[node].run(&request, self.now, bound, on);
        self.flying.retain(|other| *other != request);
        match (what, answer) {
            (What::Release { over }, Some(Answer::Released))
                if self.now > over && self.lease_of(owner).is_none() =>
            {
                self.settled.push((owner, node));
            }
            (_, Some(Answer::Granted(_))) if !had_key && self.settled.contains(&(owner, node)) => {
                self.broken = Some(Broken::Ghost);
            }
            _ => {}
        }
        if let Some(Answer::Granted(counter)) = answer {
            self.tell(request, heard.then_some(counter), bound, on);
        }
    }

    /// Tells the client that a node has granted, or that it will never know; and sends what is due then.
    fn tell(
        &mut self,
        Request { node, owner, what }: Request,
        counter: Option<u8>,
        bound: &Bound,
        on: &Protections,
    ) {
        let (now, answering) = (self.now, self.nodes[node]);
        let client = &mut self.clients[usize::from(owner.client)];
        let Some(lease) = client.lease.as_mut().filter(|lease| lease.owner == owner) else { return };
        let session = &mut lease.session;
        if let Some(deadline) = what.deadline().filter(|_| what.creates()) {
            session.left(node, counter.map(|_| answering.incarnation.into()), deadline.into());
        }
        let Some(counter) = counter else { return };
        match what {
            What::Acquire { .. } => session.granted(0, node, counter.into()),
            What::Extend { round, .. } => session.granted(round.into(), node, counter.into()),
            What::Raise { .. } => session.raised(node, counter.into()),
            What::Release { .. } => {}
        }
        let deadline = lease.started + bound.validity(on);
        let raises = session.next_requests(now.into()).into_iter().filter_map(|due| match due {
            Due::Raise { node, to } => {
                let what = What::Raise { deadline, to: u8::try_from(to).expect("few tokens") };
                Some(Request { node, owner, what })
            }
            Due::Release { .. } => None,
        });
        self.flying.extend(raises);
    }

    /// The outcome of a round: the lock is held, or goes on.
    fn conclude(&mut self, index: usize, bound: &Bound) {
        let now = self.now;
        let Some(lease) = &mut self.clients[index].lease else { return };
        let before = lease.session.valid_until();
        let Some(top) = lease.session.conclude(now.into()) else { return };
        if lease.tokens.is_some() {
            lease.is_extending = false;
            if u64::from(now) >= before {
                self.broken = Some(Broken::Revived);
            }
            return;
        }
        let top = u8::try_from(top).expect("few tokens");
        // Where there is no fencing, holds do not differ in it.
        let token = (top + 1).saturating_sub(bound.span.max(1));
        lease.tokens = Some((token, top));
        if bound.span > 0 {
            self.hand_out(token);
        }
    }

    fn hand_out(&mut self, token: u8) {
        if token <= self.highest {
            self.broken = Some(Broken::TokenOrder);
        }
        self.highest = self.highest.max(token);
    }

    fn hand_off(&mut self, index: usize, on: &Protections) {
        let lease = self.clients[index].lease.as_mut();
        if let Some((token, _)) = lease.and_then(|lease| lease.tokens.as_mut()) {
            *token += u8::from(on.handoff_token);
            let token = *token;
            self.hand_out(token);
        }
    }

    fn extend(&mut self, index: usize, short: bool, bound: &Bound, on: &Protections) {
        let (now, client) = (self.now, &mut self.clients[index]);
        let Some(lease) = &mut client.lease else { return };
        let Some((token, top)) = lease.tokens else { return };
        let deadline = lease.session.valid_until();
        let asked = Asked {
            deadline,
            keeps_for: bound.life(short).into(),
            valid_until: (now + bound.prolonged(short, on)).into(),
        };
        let memories = self.nodes.map(|node| node.incarnation.into());
        let restored = lease.session.extend(asked, &memories);
        let round = to_u8(lease.session.rounds() - 1);
        let deadline = Time::try_from(deadline).expect("a horizon is near");
        lease.is_extending = true;
        lease.over = lease.over.max(deadline);
        let carried = if on.fence_top { top } else { token };
        let to = (on.fence_extend && carried > 0).then_some(carried);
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

fn to_u8(index: usize) -> u8 {
    u8::try_from(index).expect("there are few of them")
}
