//! Fetches the current password and certificates for each connection.
//!
//! A file may be missing or half written while it is being replaced, or its mount may hang. In that
//! case we use its last valid content, and read it again at a later attempt.

#[cfg(feature = "_tls")]
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Dialer, LOOKUP_FACTOR};
use crate::backend::access::credentials::{Credentials, ProviderThreads};
use crate::backend::access::login::{Login, Password, PasswordFile, UnusableFile};
#[cfg(feature = "_tls")]
use crate::backend::access::tls::LoadedTls;
use crate::backend::access::tls_files::TlsFiles;
use crate::backend::connection::helper_threads::HelperThreads;
use crate::backend::connection::task::until;
use crate::backend::fault::Fault;
use crate::env::lock;
use crate::id::Instant;
use crate::node::{Cause, NodeErrorKind};

/// During a rotation, the server and the client's files never change at the same instant. Rejected
/// secrets count as a transient error for this long, so that waiters survive the gap.
const ROTATION_GRACE: Duration = Duration::from_secs(10);

/// How long a connection waits for a file to be reread. After that, the read continues in the
/// background and the connection uses the last valid content.
const MAX_REREAD_TIME: Duration = Duration::from_secs(1);

/// The threads that fetch secrets, so that no renewal waits for them.
#[derive(Default)]
pub(super) struct SecretThreads {
    provider: ProviderThreads,
    password: HelperThreads<1>,
    #[cfg(feature = "_tls")]
    tls: HelperThreads<1>,
}

/// Tracks the secrets that can be rotated while the client runs.
#[derive(Default)]
pub(super) struct Rotation {
    acceptance: Acceptance,
    /// Why the files could not be used at the latest attempt.
    password_problem: Option<String>,
    tls_problem: Option<String>,
}

/// Whether servers accept the secrets.
#[derive(Default, Clone, Copy)]
enum Acceptance {
    /// No server has accepted the secrets yet, so a rejection is a configuration error.
    #[default]
    Never,
    /// A server has accepted the secrets, and none has rejected them since.
    Accepted,
    /// The secrets worked before, but have been rejected since this time.
    RefusedSince(Instant),
}

/// Marks a timeout as having a local cause, because no server was involved.
fn local(timeout: Fault) -> Fault {
    timeout.with_cause(Cause::Local)
}

/// The error for an unusable password file with no earlier content to fall back on. Running out of
/// file descriptors is transient, so it does not count as a configuration error.
fn unusable_password(file: &PasswordFile, unusable: &UnusableFile) -> Fault {
    let kind = if unusable.cause == Cause::Local { NodeErrorKind::NotReady } else { NodeErrorKind::Denied };
    let detail = format!("cannot use the password file {}: {}", file.path.display(), unusable.reason);
    Fault::not_applied(kind, detail).with_cause(unusable.cause)
}

impl Dialer {
    /// Returns the current credentials for the server at `address`, or `None` if no login is
    /// configured.
    pub(crate) async fn credentials(
        &self,
        login: &Login,
        address: &str,
    ) -> Result<Option<Credentials>, Fault> {
        let mut credentials = match &login.password {
            None if login.username.is_none() => return Ok(None),
            // A Redis user without a password still has to log in.
            None => Credentials::new(""),
            Some(Password::Text(text)) => Credentials::new(text),
            Some(Password::File(file)) => Credentials::new(self.read_password(file).await?),
            Some(Password::Provider(provider)) => {
                let failed = |reason| {
                    Fault::not_applied(NodeErrorKind::NotReady, reason)
                        .about("the credentials provider failed")
                };
                let fetching = async {
                    provider.fetch(address, &self.env, &self.threads.provider).await.map_err(failed)
                };
                self.timed_or(LOOKUP_FACTOR, "the call to the credentials provider", fetching, local).await?
            }
        };

        credentials.username = credentials.username.or_else(|| login.username.clone());
        Ok(Some(credentials))
    }

    /// Reads the file, and falls back on its last valid content.
    async fn read_password(&self, file: &PasswordFile) -> Result<String, Fault> {
        let Some(earlier) = file.last() else { return self.read_first_password(file).await };

        let reading = file.clone();
        let read = move || reading.read().map_err(|unusable| unusable.reason);
        match self.reread(&self.threads.password, read).await {
            Ok(password) => {
                lock(&self.rotation).password_problem = None;
                Ok(password)
            }
            Err(reason) => {
                lock(&self.rotation).password_problem = Some(format!("{}: {reason}", file.path.display()));
                Ok(earlier)
            }
        }
    }

    /// Reads a password file that has never been read successfully, so there is nothing to fall
    /// back on.
    async fn read_first_password(&self, file: &PasswordFile) -> Result<String, Fault> {
        let reading = file.clone();
        let cancelled =
            || Fault::not_applied(NodeErrorKind::NotReady, "the read of the password file was cancelled");
        let read = async {
            self.threads.password.run(&*self.env, move || reading.read()).await.ok_or_else(cancelled)
        };
        let result = self.timed_or(LOOKUP_FACTOR, "the read of the password file", read, local).await?;

        // Another node may have read the file meanwhile.
        result.or_else(|unusable| file.last().ok_or_else(|| unusable_password(file, &unusable)))
    }

    /// Reloads the TLS files and returns their latest valid version, or `None` if TLS is not
    /// configured.
    #[cfg(feature = "_tls")]
    pub(crate) async fn current_tls(&self) -> Option<Arc<LoadedTls>> {
        let tls = self.tls.as_ref()?;
        let reloading = Arc::clone(tls);
        let reload = move || reloading.reload().map_err(|problem| problem.to_string());

        let reloaded = self.reread(&self.threads.tls, reload).await;
        lock(&self.rotation).tls_problem = reloaded.err();
        Some(tls.current())
    }

    /// Rereads files whose earlier content can serve as a fallback. If a read hangs, the timeout
    /// counts from the start of that read, so it does not start over for each connection attempt.
    async fn reread<T: Send + 'static>(
        &self,
        thread: &HelperThreads<1>,
        read: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let env = &*self.env;
        let started = thread.busy_since().unwrap_or_else(|| env.now());

        let result = until(env, started.saturating_add(MAX_REREAD_TIME), thread.run(env, read)).await;
        result.flatten().unwrap_or_else(|| Err(format!("the read takes more than {MAX_REREAD_TIME:?}")))
    }

    /// Records that a server has accepted the secrets.
    pub(crate) fn on_accepted(&self) {
        lock(&self.rotation).acceptance = Acceptance::Accepted;
        self.resume_fallback();
    }

    /// Whether a server has ever accepted the secrets.
    pub(crate) fn was_accepted(&self) -> bool {
        !matches!(lock(&self.rotation).acceptance, Acceptance::Never)
    }

    /// Records a failed connection attempt, and returns the failure to report.
    ///
    /// If a reloadable secret worked before, its rejection is transient for `ROTATION_GRACE`. The
    /// message also names a file that could not be reloaded.
    pub(crate) fn on_failure(&self, mut failure: Fault) -> Fault {
        // These settings have worked before, so a restarting server is far more likely than a TLS
        // mismatch.
        if self.was_accepted() {
            failure = failure.without_tls_question();
        }

        // Do not suspect a takeover on the first attempt. Its names were only just resolved, and
        // its result decides whether the client starts.
        let has_failed_before = self.has_failed.swap(true, Ordering::Relaxed);
        if has_failed_before || self.was_accepted() {
            failure = self.allow_for_takeover(failure);
        }

        let now = self.env.now();
        let rotation = &mut *lock(&self.rotation);
        let has_fixed_password = matches!(self.access.login.password, None | Some(Password::Text(_)));
        let has_tls_files = self.access.tls.as_ref().is_some_and(|files| *files != TlsFiles::platform());
        let problem = match failure.kind {
            NodeErrorKind::Denied if !has_fixed_password => &rotation.password_problem,
            NodeErrorKind::Tls if has_tls_files => &rotation.tls_problem,
            _ => return failure,
        };
        if let Some(problem) = problem {
            failure.remark(&format!("; an earlier version of the file was used ({problem})"));
        }

        // The grace period counts from the first refusal after a success.
        let since = match rotation.acceptance {
            Acceptance::Never => return failure,
            Acceptance::Accepted => now,
            Acceptance::RefusedSince(since) => since,
        };
        rotation.acceptance = Acceptance::RefusedSince(since);
        if now.saturating_since(since) < ROTATION_GRACE {
            failure.kind = NodeErrorKind::NotReady;
        }
        failure
    }
}
