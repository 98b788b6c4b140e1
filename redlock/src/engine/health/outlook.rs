//! Predicts which nodes would not grant to this client now.

use std::sync::Arc;

use super::NodeHealth;
use crate::engine::readiness::{Obstacle, ObstacleKind};
use crate::id::{Instant, MemoryStatus};
use crate::node::{Grant, Node, Reply};

impl NodeHealth {
    /// The nodes that would not grant now, with the reasons, by their settings, markers and clocks. Asks and
    /// changes nothing. Nodes of unknown state are left out.
    pub(crate) fn obstacles(&self, nodes: &[Arc<dyn Node>], now: Instant) -> Vec<Obstacle> {
        for (index, node) in nodes.iter().enumerate().filter(|(index, _)| self.is_watched(*index)) {
            if let Some(reading) = node.clock() {
                self.state().clocks.observe(index, reading.least, reading.most, reading.taken);
            }
        }
        let foreign = self.foreign(nodes);
        let kind = |(index, node): (usize, &Arc<dyn Node>)| {
            let address: Arc<str> = node.address().into();
            let (standing, reading) = (node.standing(), node.clock());
            if let Some(error) = foreign.iter().find(|error| error.node == address) {
                return Some(Obstacle { node: address, kind: ObstacleKind::Failed(error.clone()) });
            }
            let kind = match ObstacleKind::of_marker(standing, reading.map(|reading| reading.at(now))) {
                Some(kind) => kind,
                None if standing == MemoryStatus::Unknown => return None,
                // Check whether a grant of this node would count.
                None => {
                    let charter = match standing {
                        MemoryStatus::Marked(marker) => Some(marker.charter),
                        _ => None,
                    };
                    let grant = Ok(Reply::Granted(Grant::default().under(charter)));
                    ObstacleKind::Failed(self.validate_vote(index, &address, reading, now, &grant)?)
                }
            };
            Some(Obstacle { node: address, kind })
        };
        nodes.iter().enumerate().filter_map(kind).collect()
    }
}
