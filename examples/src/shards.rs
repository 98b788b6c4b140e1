//! Spreads shards over the replicas of a service, with one election for each shard.
//! `bin/shards.rs` runs it. To copy this file, you need the crates `anyhow`, `futures` and `tokio`.
//!
//! Each replica holds a shared lock under its own name, so the readers of that lock are the live
//! replicas. Each then campaigns only for the shards on which it has the highest score (rendezvous
//! hashing). Replicas may briefly disagree about the list, but the elections still give each shard
//! at most one leader.
//!
//! A new replica gets its share in about 2 s: one round of the loop, and the `grace` of the old
//! workers. A stopped replica's shards move as quickly, and a dead one's within a TTL and a round.
//! Other shards stay where they are, except after an outage.
//!
//! # Limits
//! - **A live replica keeps its shards even if their work fails or hangs,** because nobody else
//!   campaigns for them. Exit after repeated errors, and restart a hung replica with a heartbeat
//!   timeout and a liveness probe, as `docs/elections.md` describes.
//! - **Shares are only roughly equal.** With 48 shards, five replicas typically get between 6 and
//!   13 each. More shards even that out, but each election adds about 20 series to the metrics of
//!   each replica.
//! - **It needs Redis or Valkey nodes, and allows 128 replicas.** Further ones wait without shards.
//!   Nothing else may lock the name `replicas`.
//! - **All replicas need the same `shard_count` and `score`.** While they differ, a shard can be
//!   left without a worker.
//! - **Shards move whenever a replica comes or goes,** so keep their progress in shared storage,
//!   and send the term's epoch with every read and write.

use std::time::Duration;

use redlock::{Locks, Term};

/// Runs `serve_shard` for each shard that belongs to this replica, until `locks` is shut down.
/// `my_name` must be unique, like a pod's name.
///
/// # Errors
/// If `my_name` is not a short ASCII name, or if the nodes do not support shared locks or reject
/// the client's settings.
pub async fn serve_shards<Work>(
    locks: &Locks,
    my_name: &str,
    shard_count: usize,
    serve_shard: impl Fn(usize, Term) -> Work,
) -> anyhow::Result<()>
where
    Work: Future<Output = anyhow::Result<()>>,
{
    // A name that comes back shortened or escaped would leave its shards without a worker.
    let is_plain = my_name.len() <= 64 && my_name.bytes().all(|byte| byte.is_ascii_graphic());
    anyhow::ensure!(is_plain, "the name {my_name:?} must be at most 64 visible ASCII characters");

    let mut elections = Vec::new();
    let mut workers = Vec::new();
    let serve_shard = &serve_shard;
    for shard in 0..shard_count {
        let election = locks.election(format!("shard:{shard}"));
        election.set_eligible(false);
        workers.push(election.keep_running(move |term| serve_shard(shard, term)));
        elections.push(election);
    }

    let membership = locks.lock("replicas").shared().description(my_name);
    let mut member = membership.acquire().await?;
    let assign_shards = async {
        loop {
            if !member.is_valid() {
                // After an error, the next round tries again.
                member = membership.acquire().await.unwrap_or(member);
            }

            let readers = locks.look("replicas").await?.readers();
            let current = readers.into_iter().filter(|reader| !reader.is_revoked);
            let names: Vec<_> = current.filter_map(|reader| Some(reader.holder?.text)).collect();

            // In an outage the list is empty, and the last assignment stays.
            if names.iter().any(|name| name == my_name) {
                for (shard, election) in elections.iter().enumerate() {
                    election.set_eligible(owner(&names, shard) == Some(my_name));
                }
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };

    tokio::select! {
        result = futures::future::try_join_all(workers) => Ok(result.map(drop)?),
        result = assign_shards => result,
    }
}

/// The replica that a shard belongs to, or `None` if there are no replicas.
pub fn owner(replicas: &[impl AsRef<str>], shard: usize) -> Option<&str> {
    replicas.iter().map(AsRef::as_ref).max_by_key(|replica| score(replica, shard))
}

/// All replicas must agree on this hash. `DefaultHasher` can change with the Rust version.
fn score(replica: &str, shard: usize) -> u64 {
    format!("{shard}/{replica}/{shard}").bytes().fold(0, |hash, byte| {
        let hash = (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ (hash >> 32)
    })
}
