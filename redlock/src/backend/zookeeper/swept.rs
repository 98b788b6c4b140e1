//! The znode `#redlock:swept`, which keeps tokens rising when counters are removed.
//!
//! A new counter starts above its value. A counter that is created again also restarts its versions, so a delayed
//! write could pass its version check. Therefore each removal advances the version of this znode, and a write
//! checks the version that it read before the counter, or a [pin](super::pin).
//!
//! Clients of version 0.2.0 can sweep in two steps. They write the value, and then remove counters for as long as
//! the version stays. A `+` before the value says that no such sweep is open. All versions parse it as a sign.

use futures::FutureExt as _;
use zookeeper_client::{Error, MultiWriter};

use super::opening::number;
use super::session::Session;
use super::state::ZooKeeperState;

/// One reading of the znode.
#[derive(Clone, Copy)]
pub(super) struct Swept {
    /// No removed counter was higher.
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

    /// Whether an open sweep can remove a counter with this value, and leave the version as it is.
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
