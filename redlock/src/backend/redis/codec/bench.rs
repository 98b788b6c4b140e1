//! The scripts and their arguments, for benchmarks that call them without this library.

use super::operation::{Operation, Terms, TokenSpan};
use super::scripts::{Guard, Script};
use crate::id::{FencingToken, OwnerToken};
use crate::protections::Protections;

/// The scripts for acquire, extend and release, for benchmarks that run them without this library.
///
/// The key is the lock's. With a fencing token a second key follows. The argument is the owner's 40
/// characters for a release, and otherwise [`script_argument`]. A numeric reply means success.
pub fn script_texts() -> [String; 3] {
    const UNPACK: &str = "cmsgpack.unpack(ARGV[1])";
    [(Script::Acquire, UNPACK), (Script::Extend, UNPACK), (Script::Release, "ARGV[1]")].map(
        |(script, values)| {
            let text = script.render("benchmark", Guard::Off, &Protections::default());
            // These calls send no id and no base.
            text.replacen(UNPACK, &format!("0, now - 1, {values}"), 1)
        },
    )
}

/// The argument that the scripts of [`script_texts`] need to acquire or extend for 30 s. `hint` is the server's time in
/// microseconds, to acquire with a fencing token. Such a request is never late.
pub fn script_argument(owner: OwnerToken, hint: Option<u64>) -> Box<[u8]> {
    let fence = hint.map(|last| TokenSpan { keep: 632_000, last, span: 1, description: None });
    let terms = Terms { owner, ttl: 30_000, deadline: FencingToken::MAX };
    Operation::Acquire { terms, fence, queue: None }.argument().into()
}
