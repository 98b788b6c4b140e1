//! The znode `#redlock:swept`, which keeps tokens rising when counters are removed.
//!
//! The znode stores the highest removed counter, and new counters start above that value.
//!
//! A recreated counter also restarts at version 0, so a delayed write could wrongly pass its
//! version check. Each removal therefore bumps the version of this znode. A write reads that
//! version before it reads the counter, and then checks either the version or a [pin](super::pin).
//!
//! Clients of version 0.2.0 can sweep in two steps: they first write the value, and then keep
//! removing counters for as long as the version is unchanged. Such a sweep is called *open*. A `+`
//! before the value means that no sweep is open. Clients of all versions parse the `+` as the
//! number's sign.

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
    /// Whether a client of version 0.2.0 may still be removing counters.
    is_open: bool,
}

impl Swept {
    /// Sends the read at once, so that it runs before the session's later requests.
    pub(super) fn read(
        shared: &ZooKeeperState,
        session: &Session,
    ) -> impl Future<Output = Result<Self, Error>> {
        session.client.get_data(&shared.tree.swept()).map(|reply| {
            let (data, stat) = reply?;
            let is_open = stat.version != 0 && !data.starts_with(b"+");
            Ok(Self { value: number(&data), version: stat.version, is_open })
        })
    }

    /// Whether an open sweep could remove a counter with this value without changing the version.
    pub(super) fn may_remove(self, counter: u64) -> bool {
        self.is_open && counter <= self.value
    }

    /// Begins a transaction that may remove counters up to `highest`. It ends any open sweep.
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
