//! The usual remedy for each cause.

use crate::diagnosis::CauseKind;

pub(crate) const fn remedy(kind: CauseKind) -> &'static str {
    use CauseKind::*;

    match kind {
        NoAcquire | TooFewGrants => {
            "start work only if more than half of all nodes have granted the same attempt"
        }
        StaleReply => "close a connection after a timeout",
        DifferentKeys => "use the same key and database in all clients",
        GrantedTwice | SetWithoutNx | CheckThenSet | NoTtl => {
            "acquire with one command, `SET key value NX PX ttl`"
        }
        LateGrant | TokenAfterExpiry => {
            "read a clock before the acquire, and start work only if enough of the TTL is left"
        }
        SameValue => "use a new random value for each attempt",

        DeleteWithoutCheck | IneffectiveOwnerCheck | CheckThenDelete | DeleteAfterFailedAttempt => {
            "release with one script that deletes the key only if it still has your value"
        }
        EarlyRelease => "release only after the work has ended",

        TtlShortened | IneffectiveRenewal | RenewalWithoutCheck | RenewalOverwrites => {
            "renew with one script that calls `PEXPIRE` only if the key still has your value"
        }
        NodeLostKey => "after a node has lost data, keep it out of the quorum for the longest TTL",
        ValidityTooLong | LateRenewal => {
            "count at most one TTL, on a monotonic clock, from before the command is sent"
        }
        NoRenewal => "renew the lock during the work, and stop the work before the TTL ends",
        FailedRenewal | MinorityRenewal => {
            "stop the work before the TTL ends, unless a majority confirms the renewal"
        }
        Reacquired => "stop the work when the lock is lost, and begin it anew after the next acquire",

        TokenBeforeLock => "take the token after the acquire, while the lock is valid",
        TokenNotFromRedis | TokenNotIncremented | TokenNotHighest | CountersDiffer => {
            "increment a counter on a majority, take the highest result, and store it on a majority"
        }
        CounterReset => "keep the counter on persistent nodes, without a TTL, and never lower it",

        PeriodNotKept => "record each start in a key that stays for the whole period",
        LongTtl => "check the unit of the TTL, or pass your real TTL as `--ttl`",
        KeptAlive => "renew only your own key, and only during the hold",
        NoCommands | TooFewNodes => "give each command a timeout, and connect again after an error",
        ErrorReplies => "handle that error; for example, load the script again after `NOSCRIPT`",
        GrantsUnused => "look for the program's own error with `--show-output`",
    }
}
