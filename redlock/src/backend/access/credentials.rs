//! Credentials that the application fetches, such as the short-lived tokens of cloud providers.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use tokio::sync::Notify;

use crate::backend::connection::helper_threads::HelperThreads;
use crate::env::{Env, catch_panic, spawn_callback};
use crate::id::damage;

/// The threads on which one node calls the provider. There are two, so that one hung call does not
/// block the next.
pub(crate) type ProviderThreads = HelperThreads<2>;

/// The result of a [credentials provider](crate::LocksBuilder::credentials_provider). `Debug` does
/// not show the password.
#[derive(Clone)]
pub struct Credentials {
    pub(crate) username: Option<String>,
    pub(crate) password: String,
    pub(crate) valid_for: Option<Duration>,
}

impl Credentials {
    /// A password or token of the configured user.
    pub fn new(password: impl Into<String>) -> Self {
        Self { username: None, password: password.into(), valid_for: None }
    }

    /// Logs in as this user instead of the configured one.
    #[must_use]
    pub fn username(self, username: impl Into<String>) -> Self {
        Self { username: Some(username.into()), ..self }
    }

    /// Sets how long the token remains valid, counted from now. Connections to Redis log in again
    /// after half of that time.
    #[must_use]
    pub fn valid_for(self, remaining: Duration) -> Self {
        Self { valid_for: Some(remaining), ..self }
    }

    /// The user, for stores that have no default user.
    pub(crate) fn user(&self) -> &str {
        self.username.as_deref().unwrap_or_default()
    }

    /// A hint to append to the error if a server rejects the password. Usually empty, and never a
    /// part of the password.
    pub(crate) fn hint(&self) -> &'static str {
        let password = self.password.as_str();
        if password.ends_with(char::is_whitespace) {
            "; the password ends with white space"
        } else if password.starts_with(char::is_whitespace) {
            "; the password begins with white space"
        } else if password.contains(" #") || password.contains("\t#") {
            "; the password seems to be followed by a comment"
        } else if damage::is_quoted(password) {
            "; the password includes its quotation marks"
        } else if damage::has_variable(password)
            || password.strip_prefix('$').is_some_and(damage::is_variable_name)
        {
            "; the password looks like a variable that was not expanded"
        } else if is_like_path(password) {
            "; the password looks like a path: name a file with passwordFile or REDLOCK_PASSWORD_FILE, or for \
             sentinels with sentinelPasswordFile"
        } else if is_like_assignment(password) {
            "; the password looks like KEY=value: give only the value"
        } else {
            ""
        }
    }
}

/// Whether the text begins like `/run/secrets/` or `./`. Base64 can begin with a slash too, but
/// hardly with a folder in lower case.
fn is_like_path(text: &str) -> bool {
    if ["./", "../", "~/", "file:/"].iter().any(|start| text.starts_with(start)) {
        return true;
    }

    let Some((folder, _)) = text.strip_prefix('/').and_then(|rest| rest.split_once('/')) else {
        return false;
    };
    folder.len() > 2 && folder.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Whether the text is a line of an environment file. The padding of Base64 has no value after it.
fn is_like_assignment(text: &str) -> bool {
    let Some((key, value)) = text.trim_start_matches("export ").split_once('=') else { return false };
    let is_key = damage::is_variable_name(key) || key.trim_end().eq_ignore_ascii_case("password");
    is_key && !value.trim_matches('=').is_empty()
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("username", &self.username)
            .field("valid_for", &self.valid_for)
            .finish_non_exhaustive()
    }
}

type Fetch = dyn Fn(String) -> BoxFuture<'static, Result<Credentials, String>> + Send + Sync;

/// The application's callback. Its panics are caught, so configurations that contain it stay unwind
/// safe.
#[derive(Clone)]
pub(crate) struct Provider(Arc<AssertUnwindSafe<Box<Fetch>>>);

impl Provider {
    pub(crate) fn new<F, E>(fetch: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: fmt::Display,
    {
        let fetch = move |server| fetch(server).map_err(|error| error.to_string()).boxed();
        Self(Arc::new(AssertUnwindSafe(Box::new(fetch))))
    }

    /// Calls the provider. Each poll runs on a helper thread, so a provider that blocks cannot
    /// delay renewals. No thread is occupied while the provider's future is pending.
    pub(crate) async fn fetch(
        &self,
        server: &str,
        env: &Arc<dyn Env>,
        threads: &ProviderThreads,
    ) -> Result<Credentials, String> {
        let callback = Arc::clone(&self.0);
        let server = server.to_owned();
        let future = async move { (callback.0)(server).await }.boxed();
        let mut call = Call { future: Some(future), env: Arc::clone(env) };
        let wakeup = Arc::new(Wakeup::default());

        loop {
            let waker = Waker::from(Arc::clone(&wakeup));
            let poll = move || Some((call.poll(&waker)?, call));
            call = match threads.run(&**env, poll).await.flatten() {
                Some((Poll::Ready(result), _)) => return result,
                Some((Poll::Pending, call)) => call,
                None => return Err("it panicked".to_owned()),
            };

            wakeup.0.notified().await;
        }
    }
}

/// One call to the provider. Its future is polled on helper threads. If the call is abandoned, as
/// after a timeout, the future is also dropped on one.
struct Call {
    /// `None` once the future has completed or panicked.
    future: Option<BoxFuture<'static, Result<Credentials, String>>>,
    env: Arc<dyn Env>,
}

impl Call {
    /// Returns `None` after a panic.
    fn poll(&mut self, waker: &Waker) -> Option<Poll<Result<Credentials, String>>> {
        let mut future = self.future.take()?;
        let result = catch_panic(|| future.poll_unpin(&mut Context::from_waker(waker)))?;
        if result.is_pending() {
            self.future = Some(future);
        }

        Some(result)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some(future) = self.future.take() {
            spawn_callback(&*self.env, Box::new(|| _ = catch_panic(|| drop(future))));
        }
    }
}

/// Remembers that the provider's future wants another poll.
#[derive(Default)]
struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl PartialEq for Provider {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Provider {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn likely_mistake_in_a_password_is_named() {
        for (password, mistake) in [
            ("${REDIS_PASSWORD}", "not expanded"),
            ("$REDIS_PASSWORD", "not expanded"),
            ("{{ .Values.password }}", "not expanded"),
            ("/run/secrets/redis", "passwordFile"),
            ("./password.txt", "passwordFile"),
            ("REDIS_PASSWORD=hunter2", "only the value"),
            ("export PASSWORD=hunter2==", "only the value"),
            ("\"hunter2\"", "quotation marks"),
            ("'hunter2' # rotated in May", "a comment"),
        ] {
            assert!(Credentials::new(password).hint().contains(mistake), "{password}");
        }
    }

    #[test]
    fn ordinary_password_gets_no_hint() {
        for password in
            ["hunter2", "open sesame", "/Ab3/xQ+9w==", "MFRGGZDF====", "pa$$word#1", "$2b$12$abc", "a=b"]
        {
            assert_eq!(Credentials::new(password).hint(), "", "{password}");
        }
    }
}
