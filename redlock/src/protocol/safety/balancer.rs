//! Distinguishes a restarted server from an address that leads to several servers, such as a load
//! balancer.
//!
//! Each of those servers would grant the same lock. We detect them by recording which process each
//! connection reaches. A restart also changes the process, but the old one never comes back: A, B
//! may be a restart, while A, B, A is not.

use crate::protections::Protections;

/// How many server restarts are plausible during one connection attempt. An attempt opens its
/// connections back to back, so more changes of process than this suggest several servers.
const MAX_RESTARTS: usize = 2;
/// Once an address has been seen to lead to several servers, it is accepted again only after this
/// many connections in a row reach the same process. A load balancer that picks one of two servers
/// at random passes this test only once in 32,768 attempts.
const CONFIRMATIONS: usize = 16;

/// The result of one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Destination<P> {
    /// Nothing suggests a second server.
    OneServer,
    /// Another connection is needed to decide.
    Unconfirmed,
    /// The address also leads to this other process. The attempt must fail.
    SharedWith(P),
}

/// The processes that the connections to one address have reached.
#[derive(Debug)]
pub(crate) struct Sightings<P> {
    /// The last process that was reached before this attempt.
    earlier: Option<P>,
    /// The process of each connection of this attempt.
    attempt: Vec<P>,
    has_conflict: bool,
}

impl<P: Copy + PartialEq> Sightings<P> {
    pub(crate) fn new() -> Self {
        Self { earlier: None, attempt: Vec::new(), has_conflict: false }
    }

    /// Starts a connection attempt. Only the most recent process is remembered, because an operator
    /// may legitimately move the address back to an earlier server.
    pub(crate) fn begin_attempt(&mut self) {
        self.earlier = self.attempt.pop().or(self.earlier);
        self.attempt.clear();
    }

    /// Records the process that a new connection has reached.
    pub(crate) fn record(&mut self, process: P, protections: &Protections) -> Destination<P> {
        if let Some(&previous) = self.attempt.last()
            && previous != process
            && !self.may_be_restart(process)
        {
            // Remember the conflict, unless a test has switched the safeguard off. Fail the attempt
            // in either case, because it would otherwise keep opening connections forever.
            self.has_conflict = protections.one_store();
            return Destination::SharedWith(previous);
        }

        self.attempt.push(process);
        if self.has_conflict && self.attempt.len() < CONFIRMATIONS {
            return Destination::Unconfirmed;
        }

        self.has_conflict = false;
        Destination::OneServer
    }

    /// Whether a restart can explain why the new connection reached `process` instead of the
    /// previous process.
    fn may_be_restart(&self, process: P) -> bool {
        let has_returned = self.earlier == Some(process) || self.attempt.contains(&process);
        let restarts = self.attempt.windows(2).filter(|pair| pair[0] != pair[1]).count();
        !self.has_conflict && !has_returned && restarts < MAX_RESTARTS
    }
}

#[cfg(test)]
mod tests {
    use super::Destination::{OneServer, SharedWith, Unconfirmed};
    use super::*;

    /// The result of the last connection. Each letter is the process of a connection, and each word
    /// is an attempt.
    fn judge(attempts: &str) -> Destination<char> {
        let mut sightings = Sightings::new();
        let mut destination = Unconfirmed;
        for attempt in attempts.split(' ') {
            sightings.begin_attempt();
            for process in attempt.chars() {
                destination = sightings.record(process, &Protections::default());
            }
        }
        destination
    }

    #[test]
    fn restarts_and_moves_are_one_server() {
        for attempts in ["aa", "abb", "aaabb", "abcc", "aa bcc", "aa bb cc dd ee", "aa bb aa"] {
            assert_eq!(judge(attempts), OneServer, "{attempts}");
        }
    }

    #[test]
    fn returning_process_or_many_changes_are_several_servers() {
        for attempts in ["aba", "aa ba", "acba", "dcba"] {
            assert_eq!(judge(attempts), SharedWith('b'), "{attempts}");
        }
    }

    #[test]
    fn conflict_ends_only_after_many_equal_connections() {
        let many = "a".repeat(CONFIRMATIONS);

        assert_eq!(judge(&format!("aba {}", &many[1..])), Unconfirmed);
        assert_eq!(judge("aba aac"), SharedWith('a'));
        assert_eq!(judge(&format!("aba {many}")), OneServer);
        assert_eq!(judge(&format!("aba {many} bcc")), OneServer);
    }
}
