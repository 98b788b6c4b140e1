//! The `Debug` output of public errors.

/// Implements `Debug` as `{error:#}`, which has the message, its cause and the advice.
///
/// Rust prints `Debug` for an error that `main` returns, or that is unwrapped.
macro_rules! debug_as_message {
    ($error:ty) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{self:#}")
            }
        }
    };
}

pub(crate) use debug_as_message;
