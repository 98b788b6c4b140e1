//! Collects the signs of upcoming trouble that a check finds on a node.

use super::{Criteria, ExaminedNode, offsets};
use crate::node::{Expiring, Forecast};

/// The evidence for warnings about one node. It is empty if the node has not replied.
#[derive(Debug, Default)]
pub(crate) struct Outlook {
    forecasts: Vec<Forecast>,
    certificates: Expiring,
}

impl Outlook {
    pub(crate) fn of(node: &ExaminedNode, examined: &[ExaminedNode], criteria: Criteria) -> Self {
        let Ok((_, examination)) = &node.reply else { return Self::default() };

        // If one of the node's servers did not reply, keep only the forecasts that raise a warning.
        // Good results from the other servers must not clear a warning, because the missing server
        // may be the one that is nearly full.
        let mut forecasts = examination.forecasts.clone();
        if !examination.absent_members.is_empty() {
            forecasts.retain(|forecast| forecast.level.is_above());
        }

        forecasts.extend(offsets::forecast(node, examined, criteria));
        Self { forecasts, certificates: examination.expiring.clone() }
    }

    /// Returns all forecasts. If a server's certificate seems to expire soon, contacts that server
    /// to check it again.
    pub(crate) async fn confirm(mut self, criteria: Criteria) -> Vec<Forecast> {
        if let Some(recheck) = self.certificates.recheck {
            self.forecasts.extend(recheck.run(criteria.lock_durations()).await);
        }
        self.forecasts
    }
}
