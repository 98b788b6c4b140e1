//! The additions of 0.2.3, 10563b1.

use redlock::Permit;
use redlock::blocking::Permit as BlockingPermit;

use super::*;

functions! {
    BlockingLockGuard { fn let_expire(self); }
    BlockingPermit { fn let_expire(self); }
    LockGuard { fn let_expire(self); }
    Permit { fn let_expire(self); }
}

/// The future does not borrow the election, and the error needs only `Display`.
fn keep_running<E: Display, W: Future<Output = Result<(), E>>>(
    election: Election,
    work: impl FnMut(Term) -> W,
) -> impl Future<Output = Result<(), CampaignError>> {
    election.keep_running(work)
}
