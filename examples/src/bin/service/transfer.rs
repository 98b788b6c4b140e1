//! Moves money between two accounts while it holds the locks of both.

use std::time::Duration;

use redlock::{AcquireError, Lock, Locks};
use redlock_examples::fencing::redis::Accounts;
use redlock_examples::fencing::{self, StoreError};

/// How long a request may wait for both accounts.
pub(crate) const LIMIT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, serde::Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) amount: u32,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error("the accounts cannot be locked")]
    Lock(#[from] AcquireError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("both accounts are the same")]
    SameAccount,
    #[error("the balance is {0}")]
    TooLow(i64),
}

pub(crate) fn key(account: u32) -> String {
    format!("account:{account}")
}

impl Transfer {
    /// Returns the new balance of the first account.
    pub(crate) async fn make(self, locks: &Locks, accounts: &Accounts) -> Result<i64, TransferError> {
        if self.from == self.to {
            return Err(TransferError::SameAccount);
        }
        let [from, to] = [key(self.from), key(self.to)];
        // This takes the locks in one order for all clients, so two transfers never wait for each other.
        let lock = |key: &String| locks.lock(key).wait_at_most(LIMIT);
        let guards = Lock::acquire_each([lock(&from), lock(&to)]).await?;
        let from_token = fencing::token(&guards[0])?;
        let to_token = fencing::token(&guards[1])?;

        // Each read stores its token. From then on, a late write of an earlier holder is refused.
        let amount = i64::from(self.amount);
        let rest = accounts.read(&from, from_token).await? - amount;
        if rest < 0 {
            // Returning drops the guards, which releases the locks.
            return Err(TransferError::TooLow(rest + amount));
        }
        let sum = accounts.read(&to, to_token).await? + amount;
        accounts.write(&[(&from, from_token, rest), (&to, to_token, sum)]).await?;

        // `finish` returns no error: the money has moved, whether or not the release is confirmed.
        let [from, to] = guards;
        tokio::join!(from.finish(), to.finish());
        Ok(rest)
    }
}
