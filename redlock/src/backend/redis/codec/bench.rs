//! The scripts and their arguments, for benchmarks that call them without this library.

use super::operation::{Operation, Terms, TokenSpan};
use super::scripts::Script;
use crate::backend::marker::marker_text::MarkerState;
use crate::id::{FencingToken, OwnerToken};
use crate::protections::Protections;

/// The scripts for acquire, extend and release, for benchmarks that run them without this library.
///
/// Pass the lock's key, followed by the counter's key if a fencing token is used. A release takes
/// the 40-character owner token as its argument, and the other scripts take [`script_argument`]. A
/// numeric reply means success.
pub fn script_texts() -> [String; 3] {
    const UNPACK: &str = "cmsgpack.unpack(ARGV[1])";
    [(Script::Acquire, UNPACK), (Script::Extend, UNPACK), (Script::Release, "ARGV[1]")].map(
        |(script, values)| {
            let text = script.render("benchmark", &MarkerState::Unguarded, &Protections::default());
            // Benchmarks do not send a call id or a base time, so substitute fixed values for both.
            text.replacen(UNPACK, &format!("0, now - 1, {values}"), 1)
        },
    )
}

/// Builds the argument with which the scripts of [`script_texts`] acquire or extend a lock for
/// 30 s. To acquire with a fencing token, pass the server's time in microseconds as `hint`. The
/// request's deadline never expires.
pub fn script_argument(owner: OwnerToken, hint: Option<u64>) -> Box<[u8]> {
    let fence = hint.map(|last| TokenSpan { keep: 632_000, last, span: 1, description: None });
    let terms = Terms { owner, ttl: 30_000, deadline: FencingToken::MAX };
    Operation::Acquire { terms, fence, queue: None }.argument().into()
}
