//! Owner tokens and passwords never leak through `Debug`, `Display`, or the logs of the library and
//! its dependencies.

mod passwords;
mod scenario;
mod secret;

use std::fmt::{Debug, Display};
use std::sync::{Mutex, PoisonError};

use secret::Secret;
use tracing::Level;

use crate::text_log::{self, lines_with};

/// The collected output, and the secrets that it must not contain.
#[derive(Default)]
struct Witness {
    said: Mutex<Vec<String>>,
    secrets: Mutex<Vec<Secret>>,
}

impl Witness {
    /// Records the `Debug` output.
    fn hear(&self, what: &impl Debug) {
        self.keep(format!("{what:?}"));
        self.keep(format!("{what:#?}"));
    }

    /// Records the `Debug` and `Display` output.
    fn hear_all(&self, what: &(impl Debug + Display)) {
        self.hear(what);
        self.keep(what.to_string());
    }

    /// Records and returns the error of a result.
    #[track_caller]
    fn error<T: Debug, E: Debug + Display>(&self, result: Result<T, E>) -> E {
        let error = result.unwrap_err();
        self.hear_all(&error);
        error
    }

    fn keep(&self, text: String) {
        self.said.lock().unwrap_or_else(PoisonError::into_inner).push(text);
    }

    fn secret(&self, secret: Secret) {
        self.secrets.lock().unwrap_or_else(PoisonError::into_inner).push(secret);
    }

    /// Checks all recorded output and log lines for secrets.
    fn assert_nothing_got_out(self) {
        let (said, secrets) = (self.said.into_inner().unwrap(), self.secrets.into_inner().unwrap());
        for text in said.iter().chain(&lines_with("")) {
            secrets.iter().for_each(|secret| secret.is_not_in(text));
        }
    }
}

#[test]
fn client_never_prints_or_logs_a_secret() {
    redlock_testkit::isolated(|| {
        if scenario::is_the_child() {
            return scenario::read_the_environment();
        }

        text_log::start(Level::TRACE);
        let witness = Witness::default();
        scenario::run(&witness);

        // An empty log would prove nothing.
        assert!(!lines_with("WARN redlock").is_empty(), "the library logs nothing");
        assert!(lines_with("TRACE fred").len() > 100, "fred's own log is not seen");
        let tokens = witness.secrets.lock().unwrap().len();
        assert!(tokens >= 20, "only {tokens} secrets were met");
        witness.assert_nothing_got_out();
    });
}
