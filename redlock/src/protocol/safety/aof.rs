//! `trustAof`: decides whether a restarted Redis keeps its marker, and so skips its quarantine.
//!
//! That is safe if the server has every lock that was granted at its address. Clients sign the
//! append only file (AOF) of a [durable](AofMode::Durable) process with its id and its time. The
//! signature is not copied to replicas or snapshots, so a server that has it must have replayed
//! that process's AOF.
//!
//! Another process may have served at the same address since the AOF was signed. However, it would
//! first have spent `max_ttl` in quarantine, so it cannot have granted anything while the signature
//! is younger than `max_ttl`. The age is measured at the time of this check rather than at the
//! restart, because a copy of a server can run for days before the address points to it.
//!
//! The check cannot detect four cases, which the operator must prevent:
//! * The AOF was cut, repaired or copied, and its last signature is recent.
//! * Another process served without the AOF, or evicted keys unseen by any client, for less than
//!   `max_ttl`.
//! * A replica copied a restarted master before a client removed the signature from its memory.
//! * The earlier process [replied early](AofMode::RepliesEarly), the current one does not, and the
//!   last client to sign had not noticed the I/O threads.
#![cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Redis has an AOF"))]

use std::time::Duration;

use crate::protections::Protections;

/// The way in which a process writes and reads its AOF.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AofMode {
    /// The process may reply before it syncs a write, or its settings were not read.
    Unsynced,
    /// The process syncs each write, but confirms the write even if the sync failed.
    IgnoresFailedSync,
    /// The process syncs each write, but its I/O threads may send the reply first.
    RepliesEarly,
    /// The process syncs each write, but drops a damaged end of the AOF when it starts.
    RepairsItself,
    /// Each confirmed write is on disk.
    Durable,
}

impl AofMode {
    /// The value to store in the marker's sync flag. All releases must compute it in the same way,
    /// or clients of different releases would keep overwriting the flag.
    pub(crate) fn is_synced(self) -> bool {
        self != Self::Unsynced
    }
}

/// The last signature in an AOF.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AofSignature<'a> {
    /// The id of the process that wrote the AOF.
    pub(crate) process: &'a str,
    /// The server's time, in microseconds.
    pub(crate) signed_at: u64,
}

/// What we know about a server that has restarted: its marker still contains the id of an earlier
/// process.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AofEvidence<'a> {
    /// The id of the process recorded in the marker, which ran before the restart.
    pub(crate) earlier_process: &'a str,
    /// Whether the process before the restart synced each write, according to the marker.
    pub(crate) was_synced: bool,
    /// The marker's `maxExpiration`.
    pub(crate) max_ttl: Duration,
    /// The mode of the current process.
    pub(crate) mode: AofMode,
    /// Whether the current process has been a replica.
    pub(crate) was_promoted: bool,
    /// Whether the server's roster lacks the address at which it was reached.
    pub(crate) is_outside_roster: bool,
    /// Whether the current process can evict keys, or has done so.
    pub(crate) may_evict: bool,
    /// The number of commands that failed in the replay, if the server reports it.
    pub(crate) dropped_commands: Option<u64>,
    /// The signature that the server loaded when it replayed its AOF.
    pub(crate) signature: Option<AofSignature<'a>>,
    /// The server's present time, in microseconds.
    pub(crate) now: u64,
}

/// The verdict on a restarted server. Every verdict except `Trusted` leads to a quarantine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AofVerdict {
    /// The server has all its locks, and keeps its marker.
    Trusted,
    /// The process before the restart is not known to have synced each write, or the current
    /// process is not durable.
    NotDurable,
    /// The server holds a copy of the data of another member, which may still be running.
    Copy,
    /// The server can evict keys or has already done so, so locks from before the restart may go
    /// missing.
    Evicts,
    /// The replay dropped commands, or may have.
    IncompleteReplay,
    /// The earlier process left no signature. An AOF rewrite also removes the signature.
    Unsigned,
    /// The signature is at least `max_ttl` old, or is dated in the future.
    Outdated,
}

/// Decides whether a restarted server still has every lock that was granted at its address.
pub(crate) fn judge_aof(evidence: &AofEvidence<'_>, protections: &Protections) -> AofVerdict {
    if !evidence.was_synced || evidence.mode != AofMode::Durable {
        return AofVerdict::NotDurable;
    }
    if evidence.was_promoted || (evidence.is_outside_roster && protections.roster()) {
        return AofVerdict::Copy;
    }
    if evidence.may_evict {
        return AofVerdict::Evicts;
    }

    // Only tests switch this safeguard off.
    if !protections.aof_replay() {
        return AofVerdict::Trusted;
    }
    if evidence.dropped_commands != Some(0) {
        return AofVerdict::IncompleteReplay;
    }

    // Only the signature of the earlier process proves that its AOF was the one that was replayed.
    let Some(signature) = evidence.signature else { return AofVerdict::Unsigned };
    if signature.process != evidence.earlier_process {
        return AofVerdict::Unsigned;
    }

    // Reject a signature that is `max_ttl` old or more. In that time, another process could have
    // finished its quarantine at this address and granted locks.
    let Some(age) = evidence.now.checked_sub(signature.signed_at) else { return AofVerdict::Outdated };
    if Duration::from_micros(age) >= evidence.max_ttl {
        return AofVerdict::Outdated;
    }

    AofVerdict::Trusted
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPLETE: AofEvidence<'_> = AofEvidence {
        earlier_process: "a1",
        was_synced: true,
        max_ttl: Duration::from_secs(30),
        mode: AofMode::Durable,
        was_promoted: false,
        is_outside_roster: false,
        may_evict: false,
        dropped_commands: Some(0),
        signature: Some(AofSignature { process: "a1", signed_at: 100_000_000 }),
        now: 101_000_000,
    };

    #[test]
    fn signature_counts_for_max_ttl() {
        let at = |now| judge_aof(&AofEvidence { now, ..COMPLETE }, &Protections::default());
        assert_eq!([100_000_000, 129_999_999].map(at), [AofVerdict::Trusted; 2]);
        assert_eq!([0, 99_999_999, 130_000_000, u64::MAX].map(at), [AofVerdict::Outdated; 4]);
    }

    #[test]
    fn incomplete_evidence_means_quarantine() {
        for (evidence, verdict) in [
            (AofEvidence { was_synced: false, ..COMPLETE }, AofVerdict::NotDurable),
            (AofEvidence { mode: AofMode::Unsynced, ..COMPLETE }, AofVerdict::NotDurable),
            (AofEvidence { mode: AofMode::IgnoresFailedSync, ..COMPLETE }, AofVerdict::NotDurable),
            (AofEvidence { mode: AofMode::RepliesEarly, ..COMPLETE }, AofVerdict::NotDurable),
            (AofEvidence { mode: AofMode::RepairsItself, ..COMPLETE }, AofVerdict::NotDurable),
            (AofEvidence { was_promoted: true, ..COMPLETE }, AofVerdict::Copy),
            (AofEvidence { is_outside_roster: true, ..COMPLETE }, AofVerdict::Copy),
            (AofEvidence { dropped_commands: Some(1), ..COMPLETE }, AofVerdict::IncompleteReplay),
            (AofEvidence { dropped_commands: None, ..COMPLETE }, AofVerdict::IncompleteReplay),
            (AofEvidence { may_evict: true, ..COMPLETE }, AofVerdict::Evicts),
            (AofEvidence { signature: None, ..COMPLETE }, AofVerdict::Unsigned),
            (AofEvidence { earlier_process: "b2", ..COMPLETE }, AofVerdict::Unsigned),
        ] {
            assert_eq!(judge_aof(&evidence, &Protections::default()), verdict, "{evidence:?}");
        }
    }

    #[test]
    fn marker_flag_is_set_in_each_mode_that_syncs() {
        assert!(!AofMode::Unsynced.is_synced());
        for mode in
            [AofMode::IgnoresFailedSync, AofMode::RepliesEarly, AofMode::RepairsItself, AofMode::Durable]
        {
            assert!(mode.is_synced(), "{mode:?}");
        }
    }
}
