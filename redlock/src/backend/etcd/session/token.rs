//! Replaces an auth token that the server neither accepts nor refuses.
//!
//! etcd's default tokens contain a Raft index, and a member waits until it has reached that index. After a restore or
//! a loss of data, every request with an earlier token therefore hangs, while health checks still get replies.
//!
//! A slow ensemble or a slow login looks similar, and further logins would make it worse. So the token is tested
//! first, and it stays in use until a login has succeeded.

use std::convert::Infallible;
use std::time::Duration;

use super::{Monitor, ping};
use crate::backend::common::task::{sleep, within};
use crate::backend::etcd::channel::log_in;
use crate::backend::etcd::failure::Result;
use crate::backend::etcd::keys::TOP;
use crate::env::lock;
use crate::id::Instant;

/// How long a member gets to accept or refuse a token. It may be busy with the logins of all its clients.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a test.
const TEST_PAUSE: Duration = Duration::from_secs(15);
/// A request that is given up sooner has only lost against its copy on another member, or had a short deadline.
const MIN_HANG: Duration = Duration::from_secs(1);

impl Monitor {
    /// Records that a request from this time was given up.
    pub(super) fn on_abandoned(&self, sent: Instant) {
        if self.transport.dialer.env.now().saturating_since(sent) >= MIN_HANG {
            self.request_hung.notify_one();
        }
    }

    /// Runs for as long as one socket is open.
    pub(super) async fn keep_token_usable(&self) -> Infallible {
        let dialer = &self.transport.dialer;
        if !dialer.access.login.is_set() {
            return std::future::pending().await;
        }

        loop {
            self.request_hung.notified().await;

            // A frozen member would collect the logins.
            ping(self.channel.clone()).await;

            if within(&*dialer.env, TEST_TIMEOUT, self.present_token()).await.is_none() {
                // If the login fails, the next request that hangs leads to another test.
                drop(self.replace_token().await);
            }
            sleep(&*dialer.env, TEST_PAUSE).await;
        }
    }

    /// Completes at any reply to a request with the token, including a refusal.
    ///
    /// After a refused read, `etcd_client` would log in by itself, and a slow login would look like an ignored token.
    /// A watch is refused within its stream, which causes no login.
    async fn present_token(&self) {
        let mut client = self.client().watch_client();
        let Ok(mut stream) = client.watch(TOP, None).await else { return };
        drop(stream.message().await);
    }

    async fn replace_token(&self) -> Result<()> {
        let dialer = &self.transport.dialer;
        let credentials = dialer.credentials(&dialer.access.login, &self.server.to_string()).await?;
        let client = log_in(dialer, &self.channel, credentials.as_ref(), false).await?;
        dialer.on_accepted();

        *lock(&self.client) = client;
        self.transport.token_replaced.notify_one();
        Ok(())
    }
}
