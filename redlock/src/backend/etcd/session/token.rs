//! Replaces an auth token that the server neither accepts nor refuses.
//!
//! etcd's default tokens contain a Raft index, and a member delays each request until it has
//! reached that index. After a restore or data loss, every request with an older token therefore
//! hangs, although health checks still get replies.
//!
//! A slow ensemble or a slow login has similar symptoms, and extra logins would make things worse.
//! So we test the token first, and keep using it until a new login has succeeded.

use std::time::Duration;

use super::{Monitor, ping};
use crate::backend::connection::task::{sleep, within};
use crate::backend::etcd::channel::log_in;
use crate::backend::etcd::failure::{Doubt, Result};
use crate::backend::etcd::keys::TOP;
use crate::env::lock;
use crate::id::Instant;

/// How long a member gets to accept or refuse a token. This is generous, because the member may be
/// busy with the logins of all its clients.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum time between two tests of the token.
const TEST_PAUSE: Duration = Duration::from_secs(15);
/// How long an abandoned request must have waited to count as hung. One that is abandoned sooner
/// was just overtaken by its copy on another member, or had a short deadline.
const MIN_HANG: Duration = Duration::from_secs(1);

impl Monitor {
    /// Triggers a test of the token if the abandoned request, sent at `sent`, has hung.
    pub(super) fn on_abandoned(&self, sent: Instant) {
        if self.transport.dialer.env.now().saturating_since(sent) >= MIN_HANG {
            self.request_hung.notify_one();
        }
    }

    /// Tests the token whenever a request hangs, and replaces it if necessary. Runs for as long as
    /// the current socket is open.
    pub(super) async fn keep_token_usable(&self) -> ! {
        let dialer = &self.transport.dialer;
        if !dialer.access.login.is_set() {
            std::future::pending().await
        }

        loop {
            self.request_hung.notified().await;

            // Wait until the member responds. Otherwise logins would pile up at a frozen member.
            ping(self.channel.clone()).await;

            if within(&*dialer.env, TEST_TIMEOUT, self.present_token()).await.is_none() {
                // If the login fails, the next request that hangs leads to another test.
                drop(self.replace_token().await);
            }
            sleep(&*dialer.env, TEST_PAUSE).await;
        }
    }

    /// Sends a request with the token, and completes on any reply, including a refusal.
    ///
    /// The request is a watch, because its refusal arrives within the stream and does not trigger a
    /// login. After a refused read, `etcd_client` would log in automatically, and a slow login
    /// would look like an ignored token.
    async fn present_token(&self) {
        let mut client = self.client().watch_client();
        let Ok(mut stream) = client.watch(TOP, None).await else { return };
        drop(stream.message().await);
    }

    async fn replace_token(&self) -> Result<()> {
        let dialer = &self.transport.dialer;
        let credentials = dialer.credentials(&dialer.access.login, &self.server.to_string()).await?;
        let client = log_in(dialer, &self.channel, credentials.as_ref(), Doubt::None).await?;
        dialer.on_accepted();

        *lock(&self.client) = client;
        self.transport.token_replaced.notify_one();
        Ok(())
    }
}
