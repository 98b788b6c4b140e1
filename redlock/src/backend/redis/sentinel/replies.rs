//! Collects the replies of one round of queries, and decides which master they name.

use std::collections::HashSet;

use super::identity::Description;
use super::listing::MonitoredReplica;
use super::no_master::NoMaster;
use super::query::SentinelReply;
use super::roster;
use crate::backend::fault::Fault;
use crate::backend::settings::endpoint::Endpoint;

/// The replies of several sentinels.
#[derive(Debug, Default)]
pub(super) struct Replies {
    /// The number of listed sentinels. `namings` and `rest` have only their replies.
    pub(super) queried: usize,
    pub(super) namings: Vec<Naming>,
    pub(super) rest: NoMaster,
    pub(super) others: Others,
    /// The number of all sentinels, listed or not.
    pub(super) group_size: usize,
    /// The replies of all sentinels that have named a master.
    pub(super) ballots: Vec<Ballot>,
}

/// The queries to sentinels that are not listed.
#[derive(Debug, Default)]
pub(super) struct Others {
    pub(super) asked: Vec<Endpoint>,
    pub(super) ended: usize,
    pub(super) failed: Vec<(Endpoint, Fault)>,
}

impl Others {
    /// Returns those of the `addresses` that are yet to be asked.
    pub(super) fn begin(&mut self, mut addresses: Vec<Endpoint>) -> Vec<Endpoint> {
        addresses.retain(|address| !self.asked.contains(address));
        addresses.truncate(roster::MAX_OTHERS.saturating_sub(self.asked.len()));
        self.asked.extend_from_slice(&addresses);
        addresses
    }
}

/// The master that one process names, and the replicas that it lists.
#[derive(Debug)]
pub(super) struct Ballot {
    pub(super) process: String,
    pub(super) master: Endpoint,
    pub(super) replicas: Vec<MonitoredReplica>,
}

/// The reply of a listed sentinel that has named a master.
#[derive(Debug)]
pub(super) struct Naming {
    /// The sentinel's index in the configured list.
    pub(super) sentinel: usize,
    pub(super) master: Endpoint,
    pub(super) replicas: Vec<MonitoredReplica>,
    pub(super) description: Option<Description>,
}

impl Replies {
    pub(super) fn record(
        &mut self,
        sentinel: usize,
        address: &Endpoint,
        reply: Result<SentinelReply, Fault>,
    ) {
        match reply {
            Ok(SentinelReply { master: Some(master), process, replicas, description }) => {
                let replicas = replicas.unwrap_or_default();
                self.ballots.push(Ballot { process, master: master.clone(), replicas: replicas.clone() });
                self.namings.push(Naming { sentinel, master, replicas, description });
            }
            Ok(SentinelReply { master: None, .. }) => self.rest.unknown.push(address.clone()),
            Err(failure) => self.rest.failed.push((address.clone(), failure)),
        }
    }

    pub(super) fn record_other(&mut self, address: Endpoint, reply: Result<SentinelReply, Fault>) {
        self.others.ended += 1;
        match reply {
            Ok(SentinelReply { master: Some(master), process, replicas, .. }) => {
                self.ballots.push(Ballot { process, master, replicas: replicas.unwrap_or_default() });
            }
            Ok(SentinelReply { master: None, .. }) => {}
            Err(failure) => self.others.failed.push((address, failure)),
        }
    }

    pub(super) fn master_of(&self, sentinel: usize) -> Option<&Endpoint> {
        self.namings.iter().find(|naming| naming.sentinel == sentinel).map(|naming| &naming.master)
    }

    /// The descriptions of this master, with one entry for each sentinel that names it.
    pub(super) fn descriptions_of(&self, master: &Endpoint) -> Vec<Option<Description>> {
        let namings = self.namings.iter().filter(|naming| naming.master == *master);
        namings.map(|naming| naming.description.clone()).collect()
    }

    pub(super) fn votes(&self, master: &Endpoint) -> usize {
        self.namings.iter().filter(|naming| naming.master == *master).count()
    }

    /// Whether further replies are unlikely to change the [decision](Self::decision).
    pub(super) fn is_settled(&self) -> bool {
        let has_majority = self.ballots.iter().any(|ballot| self.is_named_by_group(&ballot.master));
        self.are_listed_settled() && (has_majority || self.others.ended == self.others.asked.len())
    }

    pub(super) fn are_listed_settled(&self) -> bool {
        let ended = self.namings.len() + self.rest.unknown.len() + self.rest.failed.len();
        self.named_by_majority().is_some() || ended == self.queried
    }

    /// The master that a client of `current` should use, if the replies decide that.
    pub(super) fn decision(&self, current: &Endpoint) -> Option<Endpoint> {
        match self.named_by_majority() {
            Some(named) => Some(self.master_in_group_of(&named).unwrap_or(named)),
            None => self.master_in_group_of(current),
        }
    }

    pub(super) fn successor_of(&self, current: &Endpoint) -> Option<Endpoint> {
        self.decision(current).filter(|master| self.is_settled() && master != current)
    }

    /// The master that more than half of all sentinels name, if that is `server` or has it as a
    /// replica. Any other one may belong to a group that the configuration does not mean.
    pub(super) fn master_in_group_of(&self, server: &Endpoint) -> Option<Endpoint> {
        let is_related = |ballot: &&Ballot| {
            ballot.master == *server || ballot.replicas.iter().any(|replica| replica.address == *server)
        };
        let mut masters = self.ballots.iter().filter(is_related).map(|ballot| &ballot.master);
        masters.find(|master| self.is_named_by_group(master)).cloned()
    }

    pub(super) fn is_named_by_group(&self, master: &Endpoint) -> bool {
        count_processes(self.ballots_for(master)) * 2 > self.group_size
    }

    pub(super) fn ballots_for(&self, master: &Endpoint) -> impl Iterator<Item = &Ballot> {
        self.ballots.iter().filter(move |ballot| ballot.master == *master)
    }

    /// The master that more than half of the listed sentinels name.
    pub(super) fn named_by_majority(&self) -> Option<Endpoint> {
        let mut masters = self.namings.iter().map(|naming| &naming.master);
        masters.find(|master| self.votes(master) * 2 > self.queried).cloned()
    }

    /// Returns the master if all listed sentinels that named one agree on it.
    pub(super) fn undisputed(&self) -> Option<Endpoint> {
        let master = &self.namings.first()?.master;
        (self.votes(master) == self.namings.len()).then(|| master.clone())
    }
}

pub(super) fn count_processes<'a>(ballots: impl Iterator<Item = &'a Ballot>) -> usize {
    ballots.map(|ballot| &ballot.process).collect::<HashSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> Endpoint {
        Endpoint { host: "h".to_owned(), port }
    }

    fn replies(queried: usize, named: &[u16]) -> Replies {
        let mut replies = Replies { queried, ..Replies::default() };
        for (sentinel, &port) in named.iter().enumerate() {
            replies.namings.push(Naming {
                sentinel,
                master: address(port),
                replicas: Vec::new(),
                description: None,
            });
        }
        replies
    }

    #[test]
    fn sentinel_majority_beats_the_first_reply() {
        assert_eq!(replies(3, &[1, 2, 2]).named_by_majority(), Some(address(2)));
        assert_eq!(replies(3, &[1, 2]).named_by_majority(), None, "one is still missing");
        assert_eq!(replies(2, &[1]).named_by_majority(), None, "half is not most");
        assert_eq!(replies(1, &[1]).named_by_majority(), Some(address(1)));
    }

    #[test]
    fn minority_needs_no_comparison_only_if_it_agrees() {
        assert_eq!(replies(3, &[1]).undisputed(), Some(address(1)));
        assert_eq!(replies(5, &[1, 2, 2]).undisputed(), None);
    }
}
