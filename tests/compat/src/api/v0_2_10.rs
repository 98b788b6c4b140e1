//! The additions of 0.2.10.

use redlock::blocking::{Leadership as BlockingLeadership, Semaphore as BlockingSemaphore};

use super::*;

functions! {
    Term { fn is_stop_requested(&self) -> bool; }
    Leadership { fn let_expire(self); }
    BlockingLeadership { fn let_expire(self); }
    BlockingLock { fn takeover_delay(self, delay: Duration) -> BlockingLock; }
    BlockingSemaphore {
        fn takeover_delay(self, delay: Duration) -> BlockingSemaphore;
        fn renew_at_most(self, limit: Duration) -> BlockingSemaphore;
    }
}
