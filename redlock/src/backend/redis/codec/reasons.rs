//! Recognises the error replies that prove that a command has changed nothing.

use crate::node::NodeErrorKind;

/// The error replies that prove that the command changed nothing. Each entry maps the start of the
/// error message to its kind. After any other error, such as one from a proxy, the effect is
/// unknown.
const REASONS: &[(&str, NodeErrorKind)] = &[
    ("NOSCRIPT", NodeErrorKind::NotReady),
    ("WRONGTYPE", NodeErrorKind::WrongType),
    ("READONLY", NodeErrorKind::ReadOnly),
    ("OOM", NodeErrorKind::ReadOnly),
    ("MISCONF", NodeErrorKind::ReadOnly),
    ("NOREPLICAS", NodeErrorKind::ReadOnly),
    ("LOADING", NodeErrorKind::NotReady),
    ("MASTERDOWN", NodeErrorKind::NotReady),
    ("BUSY", NodeErrorKind::NotReady),
    ("max number of clients", NodeErrorKind::NotReady),
    ("NOAUTH", NodeErrorKind::Denied),
    ("WRONGPASS", NodeErrorKind::Denied),
    ("NOPERM", NodeErrorKind::Denied),
    ("DENIED", NodeErrorKind::Denied),
    ("invalid password", NodeErrorKind::Denied),
    (NO_PASSWORD, NodeErrorKind::Denied),
    ("Client sent AUTH", NodeErrorKind::Denied),
    // A script lacks a permission. Redis before 7.2 uses the first message, and later versions and
    // Valkey use the second.
    ("The user executing the script", NodeErrorKind::Denied),
    ("ACL failure in script", NodeErrorKind::Denied),
    ("DB index", NodeErrorKind::Unsupported),
    ("SELECT is not allowed", NodeErrorKind::Unsupported),
    ("unknown command", NodeErrorKind::Unsupported),
    ("unsupported command", NodeErrorKind::Unsupported),
    ("Unknown Redis command", NodeErrorKind::Unsupported),
    ("Unknown command", NodeErrorKind::Unsupported),
    ("This Redis command is not allowed from", NodeErrorKind::Unsupported),
    ("This Valkey command is not allowed from", NodeErrorKind::Unsupported),
    ("NOPROTO", NodeErrorKind::Unsupported),
    ("MOVED", NodeErrorKind::Moved),
    // The script accessed the marker key, whose slot belongs to another Cluster member.
    ("Script attempted to access a non local key", NodeErrorKind::Moved),
    ("Lua script attempted to access a non local key", NodeErrorKind::Moved),
    // The slot is being migrated, and the key is not on this server right now.
    ("ASK", NodeErrorKind::NotReady),
    ("TRYAGAIN", NodeErrorKind::NotReady),
    ("CLUSTERDOWN", NodeErrorKind::NotReady),
    ("CROSSSLOT", NodeErrorKind::Unsupported),
];
/// A password was given to a server that has none.
pub(super) const NO_PASSWORD: &str = "AUTH <password> called without any password configured";

/// Looks up an error reply in [`REASONS`]. Depending on the server's version, the reason may follow
/// a prefix such as "ERR ", "@user_script: 2: -" or "ERR Error running script (call to f_0a):
/// @user_script:2: ". Only the first match counts, because key names, user names and arguments
/// appear later or in quotes.
pub(crate) fn reason(text: &str) -> Option<(&'static str, NodeErrorKind)> {
    let unquoted = text.split(['\'', '"', '`']).next().unwrap_or_default();
    unquoted.split(": ").find_map(leading_reason)
}

/// Returns the entry of [`REASONS`] that this part of an error reply starts with.
fn leading_reason(part: &str) -> Option<(&'static str, NodeErrorKind)> {
    let part = part.trim_start_matches(['-', ' ']);
    // An error that a script raises again gets a second "ERR ".
    let part = part.trim_start_matches("ERR ").trim_start_matches('-');

    REASONS.iter().copied().find(|(lead, _)| starts_with_word(part, lead))
}

/// Whether `text` starts with the whole word `word`, so that `BUSYGROUP` does not match `BUSY`.
fn starts_with_word(text: &str, word: &str) -> bool {
    let Some(rest) = text.strip_prefix(word) else { return false };
    !rest.starts_with(|next: char| next.is_ascii_alphanumeric())
}
