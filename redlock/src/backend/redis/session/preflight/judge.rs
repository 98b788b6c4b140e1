//! Turns a server's readings into findings, without any I/O.
//!
//! This file has the checks that find a way to two holders, and [`health`] has the others. To add a
//! check, write a method of [`Judgement`], and list it in [`checks`] with the settings that it reads.

mod health;

use super::Readings;
use super::findings::{self, Bytes};
use super::unread::Unread;
use crate::backend::redis::codec::server_info::{field, version};
use crate::backend::redis::session::aof::{IO_THREADS, REPAIR_LIMIT};
use crate::node::{Code, Detail, Examination, Finding, Forecast};

/// How this client is connected.
pub(super) struct Client<'a> {
    pub(super) user: &'a str,
    pub(super) host: &'a str,
    pub(super) has_tls: bool,
    pub(super) has_password: bool,
    pub(super) has_guard: bool,
    pub(super) trusts_aof: bool,
    /// Whether only a READONLY error would tell it that the server has become a replica.
    pub(super) relies_on_read_only: bool,
}

pub(super) fn eviction_policy(info: &str) -> Option<&str> {
    field(info, "maxmemory_policy")
}

/// One check, with the settings that it needs besides `INFO`.
type Check<'a> = (fn(&mut Judgement<'a>), &'static [&'static str]);

/// All checks, in the order of their findings.
///
/// Their settings are read in one pipeline, so a further one costs no round trip. Never list a
/// setting that may contain a secret.
fn checks<'a>() -> Vec<Check<'a>> {
    vec![
        (Judgement::topology, &[]),
        (Judgement::eviction, &[]),
        (Judgement::memory, &[]),
        (Judgement::writes, &[]),
        (
            Judgement::persistence,
            &["appendfsync", "save", "no-appendfsync-on-rewrite", IO_THREADS, REPAIR_LIMIT],
        ),
        (Judgement::disk_failures, &["save", "stop-writes-on-bgsave-error"]),
        (Judgement::replay, &["aof-load-truncated"]),
        (Judgement::replicas, &["appendfsync"]),
        (Judgement::demotion, &["replica-read-only"]),
        (Judgement::idle_timeout, &["timeout"]),
        (Judgement::connection_limit, &["maxclients"]),
        (Judgement::permissions, &[]),
        (Judgement::encryption, &[]),
        (Judgement::password, &[]),
    ]
}

/// The settings that any check reads, each of them once.
pub(super) fn needed_settings() -> Vec<&'static str> {
    let mut names: Vec<_> = checks().into_iter().flat_map(|(_, settings)| settings).copied().collect();
    names.sort_unstable();
    names.dedup();
    names
}

pub(super) fn judge(readings: &Readings, client: &Client<'_>) -> Examination {
    let mut judgement =
        Judgement { readings, client, found: Vec::new(), forecasts: Vec::new(), unread: Vec::new() };
    for (check, _) in checks() {
        check(&mut judgement);
    }
    judgement.unreadable();

    Examination { forecasts: judgement.forecasts, ..Examination::new(judgement.found) }
}

/// The findings for a server that lacks an id. Such a server is usually a managed cache.
pub(super) fn without_id(field: &'static str, info: &str) -> Vec<Finding> {
    let mut found = vec![unidentified(field)];
    if eviction_policy(info).is_none() {
        found.push(
            Code::Eviction
                .warning(
                    "does not report its eviction policy; by default, most providers can evict held locks",
                )
                .with_advice("turn eviction off in the provider's settings"),
        );
    }
    found
}

struct Judgement<'a> {
    readings: &'a Readings,
    client: &'a Client<'a>,
    found: Vec<Finding>,
    forecasts: Vec<Forecast>,
    /// The unknown settings, with the reasons.
    unread: Vec<(String, Unread)>,
}

impl Judgement<'_> {
    /// Checks the server's version and topology.
    fn topology(&mut self) {
        if let Some(version) = version(&self.readings.info) {
            self.add(Finding::version(version));
        }
        match field(&self.readings.info, "cluster_enabled") {
            Some("0") => self.add(Code::IndependentMaster.good("independent master")),
            Some(_) => self.add(cluster_member()),
            None => self.not_in_info("cluster_enabled"),
        }
        match self.number("connected_slaves") {
            Some(0) => {}
            Some(count) => self.add(findings::has_replicas(count)),
            None => self.not_in_info("connected_slaves"),
        }
        if field(&self.readings.info, "loading") == Some("1") {
            self.add(findings::loading());
        }
    }

    fn eviction(&mut self) {
        let Some(policy) = eviction_policy(&self.readings.info) else {
            return self.not_in_info("maxmemory_policy");
        };
        if policy == "noeviction" {
            return self.add(Finding::never_evicts());
        }

        // All other policies can evict keys with a TTL, which every lock has.
        self.add(evicts(policy, self.number("maxmemory")));
    }

    fn add(&mut self, finding: Finding) {
        self.found.push(finding);
    }

    fn number(&self, name: &str) -> Option<u64> {
        field(&self.readings.info, name)?.parse().ok()
    }

    fn not_in_info(&mut self, name: &str) {
        self.unread.push((name.to_owned(), Unread::new("it is not in the server's INFO")));
    }
}

fn cluster_member() -> Finding {
    Code::ClusterMember
        .error("is part of a Cluster (cluster-enabled yes), which fails over and moves keys")
        .with_advice(
            "give a server with cluster-enabled no, or use the whole Cluster: cluster = true and restartGuard = false \
             in a configuration file",
        )
}

/// The server's policy evicts keys. `maxmemory` is `None` if the server does not report it.
pub(super) fn evicts(policy: &str, maxmemory: Option<u64>) -> Finding {
    let detail = Detail::Evicts { policy: policy.to_owned(), maxmemory };

    // Without a limit, the memory never counts as full.
    if maxmemory == Some(0) {
        return Code::Eviction
            .warning(format!(
                "would evict locks if it had a memory limit (maxmemory-policy {policy}, maxmemory 0)"
            ))
            .with_advice("set maxmemory-policy to noeviction there")
            .with_detail(detail);
    }

    let limit = maxmemory.map_or("not reported".to_owned(), |limit| Bytes(limit).to_string());
    Code::Eviction
        .error(format!("evicts locks when its memory is full (maxmemory-policy {policy}, maxmemory {limit})"))
        .with_advice(
            "set maxmemory-policy to noeviction there, and empty the server if it has evicted keys; \
             or accept lost locks: allowEviction = true (allow_eviction(true), --allow-eviction)",
        )
        .with_detail(detail)
}

/// The server's `INFO` lacks this id. It can then only be the sole node.
fn unidentified(field: &'static str) -> Finding {
    Code::NoServerId
        .warning(format!(
            "reports no {field}, so after a restart or failover it can grant a held lock again unnoticed"
        ))
        .with_advice("use it only for work that may run twice")
        .with_detail(Detail::MissingId(field))
}

#[cfg(test)]
mod tests;
