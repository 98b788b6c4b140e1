//! The znode `#redlock:swept`, which keeps tokens rising when counters are removed.
//!
//! The znode stores the highest removed counter, and new counters start above that value.
//!
//! A recreated counter also restarts at version 0, so a delayed write could wrongly pass its
//! version check. Each removal therefore bumps the version of this znode. A write reads that
//! version before it reads the counter, and then checks either the version or a [pin](super::pin).
//!
//! The value is written with a leading `+`, and read with or without it. The sign says that the
//! counters were removed in the same transaction. Without it, a client that shares the ensemble
//! during a rolling upgrade takes the sweep for unfinished, and spends a write on ending it.

use futures::FutureExt as _;
use zookeeper_client::{Error, MultiWriter};

use super::opening::number;
use super::session::Session;
use super::state::ZooKeeperState;

/// The state of `#redlock:swept` at one read.
#[derive(Clone, Copy)]
pub(super) struct Swept {
    /// The highest value that any removed counter may have had.
    pub(super) value: u64,
    pub(super) version: i32,
}

impl Swept {
    /// Sends the read at once, so that it runs before the session's later requests.
    pub(super) fn read(
        shared: &ZooKeeperState,
        session: &Session,
    ) -> impl Future<Output = Result<Self, Error>> {
        session.client.get_data(&shared.tree.swept()).map(|reply| {
            let (data, stat) = reply?;
            Ok(Self { value: number(&data), version: stat.version })
        })
    }

    /// Begins a transaction that may remove counters up to `highest`.
    pub(super) fn advance<'a>(
        self,
        shared: &ZooKeeperState,
        session: &'a Session,
        highest: u64,
    ) -> Result<MultiWriter<'a>, Error> {
        let text = format!("+{}", self.value.max(highest));
        let mut writer = session.begin()?;
        writer.add_set_data(&shared.tree.swept(), text.as_bytes(), Some(self.version))?;
        Ok(writer)
    }
}
