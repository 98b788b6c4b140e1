//! Moves money between two accounts while it holds the locks of both.

use std::time::Duration;

use redlock::{AcquireError, FencingToken, Lock, Locks, StepError};
use redlock_examples::fencing::redis::Accounts;
use redlock_examples::fencing::{self, StoreError};

use crate::locked::in_step;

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
    #[error("the locks may not last for the work")]
    Step(#[from] StepError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("both accounts are the same")]
    SameAccount,
    #[error("the balance is {0}")]
    TooLow(i64),
    #[error("the outcome is unknown; check the balance before you try again")]
    Unknown(#[source] anyhow::Error),
}

impl TransferError {
    /// A failed write may have been applied, unless the store has refused it.
    pub(crate) fn of_write(error: StoreError) -> Self {
        match error {
            StoreError::StaleToken => Self::Store(error),
            _ => Self::Unknown(error.into()),
        }
    }
}

pub(crate) fn key(account: u32) -> String {
    format!("account:{account}")
}

impl Transfer {
    /// Returns the new balance of the first account.
    pub(crate) async fn make(self, locks: &Locks, accounts: Accounts) -> Result<i64, TransferError> {
        if self.from == self.to {
            return Err(TransferError::SameAccount);
        }

        let from = locks.lock(key(self.from)).wait_at_most(LIMIT);
        let to = locks.lock(key(self.to)).wait_at_most(LIMIT);

        // This takes the locks in one order for all clients, so two transfers never wait for each
        // other.
        let guards = Lock::acquire_each([from, to]).await?;
        let tokens = [fencing::token(&guards[0])?, fencing::token(&guards[1])?];
        in_step(&guards, self.book(accounts, tokens)).await
    }

    async fn book(self, accounts: Accounts, tokens: [FencingToken; 2]) -> Result<i64, TransferError> {
        let from = key(self.from);
        let to = key(self.to);
        let [from_token, to_token] = tokens;

        // Each read stores its token. From then on, a late write of an earlier holder is refused.
        let amount = i64::from(self.amount);
        let rest = accounts.read(&from, from_token).await? - amount;
        if rest < 0 {
            return Err(TransferError::TooLow(rest + amount));
        }

        let sum = accounts.read(&to, to_token).await? + amount;
        let writes = [(from.as_str(), from_token, rest), (to.as_str(), to_token, sum)];
        accounts.write(&writes).await.map_err(TransferError::of_write)?;
        Ok(rest)
    }
}
