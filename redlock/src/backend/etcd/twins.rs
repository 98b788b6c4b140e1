//! Distinguishes *twins*: different clusters that have the same cluster id.

#[cfg(all(test, feature = "testing"))]
mod tests;

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::evidence::{Address, Identified};
use super::failure::{Doubt, Failure, Result, reply_within};
use super::identity::{Cluster, LeaseTest, Membership};
use super::session::Session;
use crate::env::Env;

/// A new reply from the address at `index`, and the earlier replies to compare it with.
pub(super) struct Comparison<'a> {
    pub(super) addresses: &'a [Address],
    pub(super) index: usize,
    pub(super) membership: &'a Membership,
}

/// The result of a [`Comparison`].
pub(super) struct Placement {
    pub(super) cluster: Cluster,
    /// The addresses whose lease test failed. They must be compared again before their next use.
    pub(super) untested: Vec<usize>,
}

impl Comparison<'_> {
    /// Determines which cluster the new reply came from. The lease test is skipped if the members
    /// list each other.
    pub(super) async fn place(
        &self,
        session: &Session,
        env: &dyn Env,
        timeout: Duration,
    ) -> Result<Placement> {
        let assumed = self.assumed_cluster();
        let others = self.others_with_same_id();
        if others
            .iter()
            .all(|(_, other)| other.cluster == assumed && other.membership.confirms(self.membership))
        {
            return Ok(Placement { cluster: assumed, untested: Vec::new() });
        }

        let test = &LeaseTest::new(env).map_err(|error| Failure::of(&error, Doubt::None))?;
        let mut tests = FuturesUnordered::new();
        let mut is_refuted = false;
        for (index, other) in others {
            is_refuted |= other.cluster == assumed && self.membership.contradicts(&other.membership);

            // Skip a disconnected address. It is compared when it reconnects.
            let Some(route) = self.addresses[index].route() else { continue };
            tests.push(async move {
                let result = reply_within(env, timeout, route.session.call(|client| test.run(client))).await;
                (index, route.cluster, result)
            });
        }

        let mut untested = Vec::new();
        if !tests.is_empty() {
            let own = reply_within(env, timeout, session.call(|client| test.run(client))).await?;
            while let Some((index, cluster, result)) = tests.next().await {
                match result {
                    Ok(number) if number == own => return Ok(Placement { cluster, untested }),
                    Ok(_) => is_refuted |= cluster == assumed,
                    Err(_) => untested.push(index),
                }
            }
        }

        let cluster = if is_refuted { self.new_twin() } else { assumed };
        Ok(Placement { cluster, untested })
    }

    /// The cluster to assume unless a comparison refutes it. This is the address's previous cluster
    /// if the id is unchanged, and otherwise twin 0 of the new id.
    fn assumed_cluster(&self) -> Cluster {
        let id = self.membership.cluster_id;
        match &self.addresses[self.index].reply {
            Some(earlier) if earlier.cluster.id == id => earlier.cluster,
            _ => Cluster { id, twin: 0 },
        }
    }

    fn others_with_same_id(&self) -> Vec<(usize, &Identified)> {
        let mut others = Vec::new();
        for (index, address) in self.addresses.iter().enumerate() {
            if let Some(reply) = &address.reply
                && index != self.index
                && reply.cluster.id == self.membership.cluster_id
            {
                others.push((index, reply));
            }
        }
        others
    }

    fn new_twin(&self) -> Cluster {
        let replies = self.addresses.iter().flat_map(|address| &address.reply);
        let last = replies.map(|reply| reply.cluster.twin).max().unwrap_or(0);
        Cluster { id: self.membership.cluster_id, twin: last + 1 }
    }
}
