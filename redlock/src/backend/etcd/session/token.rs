//! Replaces an auth token that the server neither accepts nor refuses.
//!
//! etcd's default tokens contain a Raft index, and a member waits until it has reached that index. After a restore or
//! a loss of data, every request with an earlier token therefore hangs, while health checks still get replies.
//!
//! A slow ensemble looks similar, and a login is expensive. So one read tests the token first, and the old token stays
//! in use until a login has succeeded.

use std::convert::Infallible;
use std::time::Duration;

use super::{Monitor, ping};
use crate::backend::common::reconnect::max_pause;
use crate::backend::common::task::{sleep, within};
use crate::backend::etcd::channel::log_in;
use crate::backend::etcd::failure::{Failure, Result};
use crate::backend::etcd::keys::TOP;
use crate::env::lock;
use crate::id::Instant;
use crate::node::NodeErrorKind;

/// The timeout of the test on a new socket, which may lead to a restored server.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of any other test. A slow ensemble reports a timeout of its own after 7 s by default.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a patient test.
const TEST_PAUSE: Duration = Duration::from_secs(15);
/// A request that is given up sooner has only lost against its copy on another member, or had a short deadline.
const MIN_HANG: Duration = Duration::from_secs(1);

#[derive(PartialEq, Eq)]
enum TokenTest {
    Finished,
    /// The member cannot serve yet, and has said so without looking at the token.
    Inconclusive,
}

impl Monitor {
    /// Records that a request from this time was given up.
    pub(super) fn on_abandoned(&self, sent: Instant) {
        if self.transport.dialer.env.now().saturating_since(sent) >= MIN_HANG {
            self.request_hung.notify_one();
        }
    }

    /// Runs for as long as one socket is open.
    pub(super) async fn keep_token_usable(&self, has_reconnected: bool) -> Infallible {
        let dialer = &self.transport.dialer;
        if !dialer.access.login.is_set() {
            return std::future::pending().await;
        }

        if has_reconnected {
            let mut failures = 0_u32;
            while self.replace_token_if_ignored(RECONNECT_TIMEOUT).await == TokenTest::Inconclusive {
                failures = failures.saturating_add(1);
                sleep(&*dialer.env, max_pause(failures)).await;
            }
        }

        // A gRPC proxy keeps the socket open while its servers are restored.
        loop {
            self.request_hung.notified().await;
            self.replace_token_if_ignored(PATIENT_TIMEOUT).await;
            sleep(&*dialer.env, TEST_PAUSE).await;
        }
    }

    async fn replace_token_if_ignored(&self, timeout: Duration) -> TokenTest {
        // A frozen member would collect the logins.
        ping(self.channel.clone()).await;

        let mut client = self.client().kv_client();
        match within(&*self.transport.dialer.env, timeout, client.get(TOP, None)).await {
            Some(Err(error)) if is_not_ready(&Failure::of(&error, false)) => return TokenTest::Inconclusive,
            Some(_) => {}
            // If the login fails, the next request that hangs leads to another test.
            None => drop(self.replace_token().await),
        }
        TokenTest::Finished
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

fn is_not_ready(failure: &Failure) -> bool {
    failure.kind == NodeErrorKind::NotReady && !failure.log_in_again
}
