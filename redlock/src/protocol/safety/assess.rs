//! Decides from a server's configuration whether it may vote, and whether a client may start.
//!
//! Every check of a node ends in [`assess`]: at the start, for a new or restarted server, in the
//! regular checks, and for an operator's report. A marker, a quarantine and a clock are judged for
//! each reply instead, by [`validation`](super::validation).

use crate::protocol::Quorum;

/// A fault that the examination of a node has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hazard {
    /// The server drops keys when its memory is full.
    Eviction,
    /// The server has no id that would show a restart, or a second address.
    MissingId,
    /// The address leads to other servers than intended. Other clients may count their votes.
    Misdirected,
    /// The server refuses every write until it has more replicas.
    NeedsReplicas,
    /// The server grants nothing for now, which may end by itself.
    Outage,
    /// Any other error, such as a missing permission, or a server of the wrong kind.
    Unusable,
}

/// The result of examining one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Facts {
    /// The node has not replied, so nothing is known.
    Silent,
    Replied(Vec<Hazard>),
}

/// The settings of the client that judges.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) quorum: Quorum,
    pub(crate) allow_eviction: bool,
}

/// Whether a server may vote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Fitness {
    Votes,
    /// The server must be examined again first.
    #[default]
    Away,
    /// Somebody must correct these hazards first.
    Unfit(Vec<Hazard>),
}

impl Facts {
    fn hazards(&self) -> &[Hazard] {
        match self {
            Self::Silent => &[],
            Self::Replied(hazards) => hazards,
        }
    }

    fn refuses_writes(&self) -> bool {
        self.hazards().iter().any(|hazard| matches!(hazard, Hazard::NeedsReplicas | Hazard::Outage))
    }
}

impl Fitness {
    /// Whether this hazard is a reason why the server has no vote.
    pub(crate) fn is_refused_for(&self, hazard: Hazard) -> bool {
        matches!(self, Self::Unfit(hazards) if hazards.contains(&hazard))
    }
}

/// Judges the nodes that were examined together, which may be all of them or just one.
pub(crate) fn assess(nodes: &[Facts], rules: Rules) -> Vec<Fitness> {
    let without_writes = nodes.iter().filter(|node| node.refuses_writes()).count();

    let is_refused = |hazard: &Hazard| match hazard {
        Hazard::Eviction => !rules.allow_eviction,
        // A single node cannot be a second address of another one.
        Hazard::MissingId => rules.quorum.nodes() > 1,
        Hazard::Misdirected | Hazard::Unusable => true,
        // Such a server cannot grant wrongly. It is only refused so that callers do not wait in vain.
        Hazard::NeedsReplicas => rules.quorum.blocked_by(without_writes),
        Hazard::Outage => false,
    };

    let fitness = |node: &Facts| {
        let Facts::Replied(hazards) = node else { return Fitness::Away };
        let refused: Vec<_> = hazards.iter().copied().filter(is_refused).collect();
        if refused.is_empty() { Fitness::Votes } else { Fitness::Unfit(refused) }
    };
    nodes.iter().map(fitness).collect()
}

/// Whether a client may start although some of its nodes are unfit. None may be worse than a node
/// that is down, and the others must be able to form a quorum.
pub(crate) fn may_start_without_unfit(nodes: &[Facts], rules: Rules) -> bool {
    let mut lost_votes = 0;
    for (facts, fitness) in nodes.iter().zip(assess(nodes, rules)) {
        if fitness.is_refused_for(Hazard::Misdirected) {
            return false;
        }
        if matches!(fitness, Fitness::Unfit(_)) || facts.refuses_writes() {
            lost_votes += 1;
        }
    }

    !rules.quorum.blocked_by(lost_votes)
}

/// Counts the nodes that are known to be able to grant locks. A silent node is not among them.
pub(crate) fn count_votes(nodes: &[Facts], rules: Rules) -> usize {
    let assessed = nodes.iter().zip(assess(nodes, rules));
    assessed.filter(|(facts, fitness)| *fitness == Fitness::Votes && !facts.refuses_writes()).count()
}

#[cfg(test)]
mod tests {
    use super::Hazard::*;
    use super::*;

    fn rules(nodes: usize) -> Rules {
        Rules { quorum: Quorum::majority(nodes).unwrap(), allow_eviction: false }
    }

    fn facts(nodes: &[&[Hazard]]) -> Vec<Facts> {
        nodes.iter().map(|hazards| Facts::Replied(hazards.to_vec())).collect()
    }

    fn votes(nodes: &[&[Hazard]], rules: Rules) -> Vec<bool> {
        assess(&facts(nodes), rules).iter().map(|fitness| *fitness == Fitness::Votes).collect()
    }

    #[test]
    fn only_an_examined_server_without_a_hazard_votes() {
        assert_eq!(assess(&[Facts::Silent], rules(3)), [Fitness::Away]);
        assert_eq!(votes(&[&[], &[Outage]], rules(3)), [true, true]);

        for hazard in [Eviction, MissingId, Misdirected, Unusable] {
            let fitness = assess(&facts(&[&[Outage, hazard]]), rules(3)).remove(0);
            assert_eq!(fitness, Fitness::Unfit(vec![hazard]));
            assert!(fitness.is_refused_for(hazard) && !fitness.is_refused_for(Outage));
        }
    }

    #[test]
    fn each_exception_covers_only_its_own_hazard() {
        let allowing = Rules { allow_eviction: true, ..rules(3) };
        assert_eq!(
            votes(&[&[Eviction], &[Eviction, Unusable], &[MissingId]], allowing),
            [true, false, false]
        );

        assert_eq!(votes(&[&[MissingId]], rules(1)), [true]);
        assert_eq!(votes(&[&[MissingId]], rules(2)), [false]);
    }

    #[test]
    fn lack_of_replicas_is_refused_once_it_blocks_a_quorum() {
        assert_eq!(votes(&[&[NeedsReplicas], &[], &[]], rules(3)), [true; 3]);
        assert_eq!(votes(&[&[NeedsReplicas], &[Outage], &[]], rules(3)), [false, true, true]);
        assert_eq!(votes(&[&[NeedsReplicas]], rules(1)), [false]);
    }

    #[test]
    fn client_starts_without_a_minority_that_is_no_worse_than_down() {
        let starts = |nodes: &[&[Hazard]]| may_start_without_unfit(&facts(nodes), rules(3));

        assert!(starts(&[&[Eviction, Outage], &[], &[]]));
        assert!(!starts(&[&[Eviction], &[Unusable], &[]]));
        assert!(!starts(&[&[Eviction], &[Outage], &[]]));
        assert!(!starts(&[&[Misdirected], &[], &[]]));

        assert_eq!(count_votes(&facts(&[&[Eviction], &[Outage], &[]]), rules(3)), 1);
        assert_eq!(count_votes(&facts(&[&[Eviction], &[], &[]]), rules(3)), 2);
    }
}
