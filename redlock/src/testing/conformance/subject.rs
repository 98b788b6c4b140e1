//! The backend that is checked: how to make clients of its store, and what can be done to it.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use futures::channel::oneshot;
use futures::executor::block_on;
use tokio::runtime::Handle;

use crate::env::Env;
use crate::node::Node;
use crate::testing::virtual_env::VirtualEnv;

type Open = dyn Fn(&str) -> Arc<dyn Node> + Send + Sync;
/// An action on the store. The call blocks until it is complete.
pub(super) type Hook = Arc<dyn Fn() + Send + Sync>;

/// A store to be checked, as its clients see it, and what the test can do to it.
///
/// Only a function that creates clients is required. Each optional hook enables more checks. Checks
/// whose hook is missing are reported as not applicable, together with the name of that hook.
#[derive(Clone)]
pub struct Subject {
    pub(super) env: Arc<dyn Env>,
    /// The simulation, if time is virtual.
    simulation: Option<Arc<VirtualEnv>>,
    open: Arc<Open>,
    /// Stop the store, and let it go on.
    pub(super) pause: Option<(Hook, Hook)>,
    pub(super) restart: Option<Hook>,
    pub(super) forget: Option<Hook>,
    pub(super) names: Vec<Vec<u8>>,
    pub(super) secrets: Vec<String>,
}

impl Subject {
    /// Creates a subject. Each call of `open` must return a new client, with separate keys for each
    /// namespace (at most 32 characters of `a-z`, `0-9` and `-`). `open` may panic on any error;
    /// every check then fails with that panic.
    ///
    /// `env` is the environment in which the nodes live, or one like it: see
    /// [`real_env`](crate::testing::real_env).
    pub fn new(env: Arc<dyn Env>, open: impl Fn(&str) -> Arc<dyn Node> + Send + Sync + 'static) -> Self {
        Self {
            env,
            simulation: None,
            open: Arc::new(open),
            pause: None,
            restart: None,
            forget: None,
            names: Vec::new(),
            secrets: Vec::new(),
        }
    }

    /// The same on virtual time: nodes that live in `simulation`'s environment, or in those of its
    /// clients.
    pub fn on_virtual_time(
        simulation: Arc<VirtualEnv>,
        open: impl Fn(&str) -> Arc<dyn Node> + Send + Sync + 'static,
    ) -> Self {
        let env = simulation.env();
        Self { simulation: Some(simulation), ..Self::new(env, open) }
    }

    /// Sets hooks that pause the store for all of its clients, as SIGSTOP does, and resume it.
    /// Requests sent in between queue up, and run when it resumes. Each hook must have taken effect
    /// when it returns.
    #[must_use]
    pub fn pausing(
        self,
        pause: impl Fn() + Send + Sync + 'static,
        resume: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        Self { pause: Some((Arc::new(pause), Arc::new(resume))), ..self }
    }

    /// Sets a hook that kills the store's processes and restarts them on the same data.
    #[must_use]
    pub fn restarting(self, restart: impl Fn() + Send + Sync + 'static) -> Self {
        Self { restart: Some(Arc::new(restart)), ..self }
    }

    /// Sets a hook that makes the store forget everything, including its marker, as FLUSHALL does.
    #[must_use]
    pub fn forgetting(self, forget: impl Fn() + Send + Sync + 'static) -> Self {
        Self { forget: Some(Arc::new(forget)), ..self }
    }

    /// Adds names to lock in one namespace. Use names that resemble the backend's internal keys.
    #[must_use]
    pub fn names<N: Into<Vec<u8>>>(self, names: impl IntoIterator<Item = N>) -> Self {
        Self { names: names.into_iter().map(Into::into).collect(), ..self }
    }

    /// Texts that must not appear in any output: passwords, tokens.
    #[must_use]
    pub fn secrets<S: Into<String>>(self, secrets: impl IntoIterator<Item = S>) -> Self {
        Self { secrets: secrets.into_iter().map(Into::into).collect(), ..self }
    }

    /// A new client.
    pub(super) fn client(&self, namespace: &str) -> Arc<dyn Node> {
        (self.open)(namespace)
    }

    pub(super) fn is_on_virtual_time(&self) -> bool {
        self.simulation.is_some()
    }

    /// The tokio runtime that runs the tasks of the environment, if any. `Locks` polls a node's
    /// futures there too.
    fn runtime(&self) -> Option<Handle> {
        let (sender, runtime) = oneshot::channel();
        self.env.spawn(Box::pin(async move { drop(sender.send(Handle::try_current().ok())) }));
        block_on(runtime).ok().flatten()
    }

    /// Creates a future with `make`, and runs it to its end.
    pub(super) fn drive<T: Send, F: Future<Output = T>>(&self, make: impl FnOnce() -> F + Send) -> T {
        if let Some(simulation) = &self.simulation {
            return simulation.block_on(make());
        }

        // Use a new thread, because the caller's may belong to a runtime, or already drive another
        // future.
        thread::scope(|scope| {
            let driven = scope.spawn(|| {
                let runtime = self.runtime();
                let _context = runtime.as_ref().map(Handle::enter);
                block_on(make())
            });
            driven.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hooks = [
            ("pausing", self.pause.is_some()),
            ("restarting", self.restart.is_some()),
            ("forgetting", self.forget.is_some()),
        ];
        let given: Vec<_> = hooks.iter().filter(|(_, is_given)| *is_given).map(|(hook, _)| hook).collect();
        f.debug_struct("Subject").field("hooks", &given).finish_non_exhaustive()
    }
}
