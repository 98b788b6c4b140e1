//! Builds forged histories of the lock `a` on three nodes. All times are in milliseconds.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ClientEvent, Event, History, HoldId, Run, RunEvent, Target};
use redlock_chaos::oracle::{Rule, Verdict, evaluate};

pub(crate) const MILLI: u64 = 1_000_000;

#[derive(Clone)]
pub(crate) struct Forge {
    pub(crate) run: Run,
    pub(crate) events: Vec<Event>,
}

impl Forge {
    /// A history in which all clients have started.
    pub(crate) fn new(clients: usize) -> Self {
        let nodes = ["node one", "node two", "node three"].map(str::to_owned).to_vec();
        let run = Run { nodes, restarts_forget: true, clients, max_ttl_millis: 100, ..Run::default() };
        let mut forge = Self { run, events: Vec::new() };
        (0..clients).for_each(|client| forge.starts(0, client));
        forge
    }

    pub(crate) fn client(&mut self, at: u64, client: usize, what: ClientEvent) {
        self.events.push(Event::Client { at: at * MILLI, client, what });
    }

    pub(crate) fn run(&mut self, at: u64, what: RunEvent) {
        self.events.push(Event::Run { at: at * MILLI, what });
    }

    pub(crate) fn starts(&mut self, at: u64, client: usize) {
        self.client(at, client, ClientEvent::Started { pid: 1 });
    }

    pub(crate) fn wants(&mut self, name: &str, at: u64, client: usize, hold: HoldId) {
        self.client(at, client, ClientEvent::Wants { hold, name: name.to_owned(), shared: false });
    }

    /// Records an acquire of `a` without a wait.
    pub(crate) fn acquires(&mut self, at: u64, client: usize, hold: HoldId, token: u64, valid_until: u64) {
        self.acquires_name("a", at, client, hold, token, valid_until);
    }

    pub(crate) fn acquires_name(
        &mut self,
        name: &str,
        at: u64,
        client: usize,
        hold: HoldId,
        token: u64,
        valid_until: u64,
    ) {
        self.wants(name, at, client, hold);
        let (token, valid_until) = (Some(token), valid_until * MILLI);
        self.client(at, client, ClientEvent::Acquired { hold, token, valid_until });
    }

    pub(crate) fn holds(&mut self, at: u64, client: usize, hold: HoldId, valid_until: u64) {
        self.client(at, client, ClientEvent::Holds { hold, valid_until: valid_until * MILLI });
    }

    pub(crate) fn loses(&mut self, at: u64, client: usize, hold: HoldId, why: &str, valid_until: u64) {
        let (why, valid_until) = (why.to_owned(), valid_until * MILLI);
        self.client(at, client, ClientEvent::Lost { hold, why, valid_until });
    }

    pub(crate) fn releases(&mut self, at: u64, client: usize, hold: HoldId) {
        self.client(at, client, ClientEvent::Releases { hold });
        self.client(at, client, ClientEvent::Released { hold, outcome: "released".to_owned() });
    }

    pub(crate) fn is_starved(&mut self, from: u64, to: u64, client: usize) {
        self.client(to, client, ClientEvent::Starved { from: from * MILLI });
    }

    /// Records a fault that takes effect at once, and its repair at `healed`.
    pub(crate) fn fault(&mut self, at: u64, kind: FaultKind, target: Target, healed: Option<u64>) {
        let id = self.unseen_fault(at, kind, target, healed);
        self.run(at, RunEvent::TookEffect { id });
    }

    /// Records a fault without an effect, and returns its id.
    pub(crate) fn unseen_fault(
        &mut self,
        at: u64,
        kind: FaultKind,
        target: Target,
        healed: Option<u64>,
    ) -> u64 {
        let id = self.events.len() as u64;
        let (kind, detail) = (kind.name().to_owned(), String::new());
        self.run(at, RunEvent::Fault { id, kind, target, detail });
        healed.into_iter().for_each(|healed| self.run(healed, RunEvent::Healed { id }));
        id
    }

    pub(crate) fn verdict(&self) -> Verdict {
        evaluate(&History::new(self.run.clone(), self.events.clone()))
    }

    #[track_caller]
    pub(crate) fn assert_good(&self) {
        let verdict = self.verdict();
        assert!(verdict.is_good(), "{verdict:#?}");
    }

    /// Asserts that only this rule is violated, and returns the description.
    #[track_caller]
    pub(crate) fn assert_breaks(&self, rule: Rule) -> String {
        let violations = self.verdict().violations;
        assert!(!violations.is_empty(), "{rule:?} was not missed");
        assert!(violations.iter().all(|violation| violation.rule == rule), "{violations:#?}");
        violations[0].detail.clone()
    }
}
