//! Polls a key on the main connection while the wake-up connection is opening, which takes six
//! round trips or more.
//!
//! A waiter reads its key once per round trip, so it gets the lock two to three round trips after a
//! release. Behind Sentinel, confirming the grant adds one more.
//!
//! The number of these reads is limited, so a client with many waiters or a slow handshake may
//! still have to wait for the new connection. A reader also has to wait if another reader took over
//! from the writer between two polls.

use std::future::pending;

use fred::interfaces::Resp3Frame;

use super::key_watch::KeyState;
use super::{Until, WakeupConnection, WakeupState};

/// The maximum number of watches per node that poll at the same time. Their reads bypass flow
/// control, and renewals queue behind them.
pub(super) const MAX_POLLING_WATCHES: usize = 32;
/// The maximum number of reads per watch. This is enough to cover a TLS handshake, a login and a
/// `SELECT`, but not a connect that hangs.
const MAX_READS: usize = 16;

impl WakeupConnection {
    /// Completes only if a read finds the key in the state `until`.
    pub(super) async fn poll_while_opening(&self, key: &[u8], until: Until) {
        if !self.is_reached_while_opening(key, until).await {
            pending().await
        }
    }

    async fn is_reached_while_opening(&self, key: &[u8], until: Until) -> bool {
        let Ok(_permit) = self.polling_watches.try_acquire() else { return false };

        for _ in 0..MAX_READS {
            if !self.is_opening() {
                return false;
            }

            // Stop polling if a read fails. If the error persists, the regular watch reports it.
            let Some(seen) = self.read_untracked(key).await else { return false };
            let is_reached = match until {
                Until::Gone | Until::GoneOrChanged => seen == KeyState::Free,
                Until::Set => seen != KeyState::Free,
            };
            if is_reached {
                return true;
            }
        }
        false
    }

    fn is_opening(&self) -> bool {
        matches!(*self.state.borrow(), WakeupState::Opening { .. })
    }

    async fn read_untracked(&self, key: &[u8]) -> Option<KeyState> {
        let session = self.node_state.session()?;
        match session.connection.command("PTTL", vec![key.into()]).await {
            Ok(Resp3Frame::Number { data, .. }) => Some(KeyState::of_pttl(data)),
            _ => None,
        }
    }
}
