//! Maps the failures of connections and commands to a node's error kinds and messages.

use std::io;
use std::sync::Arc;

use fred::error::{Error, ErrorKind};

use super::keys;
use super::reasons::{NO_PASSWORD, reason};
use crate::backend::access::handshake;
use crate::backend::fault::{Fault, io_message};
use crate::node::{Cause, Effect, NodeError, NodeErrorKind};

/// Converts fred's error from a connection attempt into a `Fault`. `tls` is whether the attempt
/// used TLS.
pub(crate) fn of_attempt(error: &Error, tls: bool) -> Fault {
    let text = error.details();
    match error.kind() {
        ErrorKind::Auth => of_reply(NodeErrorKind::Denied, text, text.to_owned()),
        ErrorKind::Protocol | ErrorKind::Parse | ErrorKind::InvalidArgument | ErrorKind::NotFound => {
            not_redis(&format!("its reply is malformed: {text}"))
        }
        ErrorKind::Timeout => {
            Fault::not_applied(NodeErrorKind::Unreachable, "no reply in time").with_cause(Cause::Silent)
        }
        ErrorKind::IO => match restore_io_error(text) {
            // fred does not say whether the TLS handshake had completed.
            error if tls && is_closed(&error) => handshake::of_io(&error),
            error => of_io(&error, tls),
        },
        #[cfg(feature = "_tls")]
        ErrorKind::Tls => Fault::not_applied(NodeErrorKind::Tls, text),
        // The server's disk is full. This is transient, unlike being a replica: the server recovers
        // once it can write again.
        _ if text.starts_with("MISCONF") => {
            Fault::not_applied(NodeErrorKind::NotReady, format!("the server refused the connection: {text}"))
        }
        // Any other error reply. fred classifies those by their first word at best, so parse the
        // text here.
        _ => {
            let kind = server_error(text).unwrap_or(NodeErrorKind::Unreachable);
            of_reply(kind, text, format!("the server refused the connection: {text}{}", remedy(text)))
        }
    }
}

/// As [`of_attempt`], for an attempt that has sent a password.
pub(crate) fn of_attempt_with_password(error: &Error, tls: bool) -> Fault {
    match error.kind() {
        ErrorKind::Timeout | ErrorKind::IO | ErrorKind::Canceled => of_attempt(error, tls),
        #[cfg(feature = "_tls")]
        ErrorKind::Tls => of_attempt(error, tls),
        kind => of_attempt(&Error::new(kind.clone(), without_echo(error.details())), tls),
    }
}

/// Summarises an error reply to `AUTH` so that it is safe to show. Servers and proxies may echo all
/// or part of a rejected command's arguments, including the password, so this only ever returns our
/// own constants.
fn without_echo(text: &str) -> &'static str {
    match reason(text) {
        Some(("WRONGPASS", _)) => "WRONGPASS invalid username-password pair or user is disabled",
        Some(("DENIED", _)) => "DENIED the server runs in protected mode",
        Some(("max number of clients", _)) => "max number of clients reached",
        Some((lead, _)) => lead,
        None if text.contains(WRONG_ARGUMENTS) => {
            "it accepts no user name, like Redis before 6.0 and Sentinel before 6.2; give only a password"
        }
        None => {
            "an unknown error, which is not shown because it may repeat the password; see the server's log"
        }
    }
}

/// Part of the error that a server returns if its `AUTH` does not accept a user name.
const WRONG_ARGUMENTS: &str = "wrong number of arguments";
/// Advice for a server that does not behave like Redis.
const PROTOCOL_HINT: &str =
    "is it Redis or Valkey (redis://, or rediss:// for TLS), and do both sides agree on TLS?";

/// The error for a server that responds, but does not behave like Redis.
pub(crate) fn not_redis(why: &str) -> Fault {
    let detail = format!("the server does not speak Redis's protocol here: {why}");
    Fault::not_applied(NodeErrorKind::Protocol, detail).with_tls_question(PROTOCOL_HINT)
}

/// The error for a connection that was closed during setup. The server may not be Redis, or it may
/// be shutting down.
pub(crate) fn closed_early(why: &str) -> Fault {
    let detail = format!("the server closed the connection while it was being set up ({why})");
    Fault::not_applied(NodeErrorKind::Unreachable, detail).with_tls_question(
        "is it restarting, or is it a proxy with no backend or with missing commands (such as twemproxy)? \
         Otherwise, is it Redis or Valkey (redis://, or rediss:// for TLS), and do both sides agree on TLS?",
    )
}

/// The kinds of I/O errors that mean that the server has closed the connection.
const CLOSED: [io::ErrorKind; 4] = [
    io::ErrorKind::ConnectionReset,
    io::ErrorKind::ConnectionAborted,
    io::ErrorKind::BrokenPipe,
    io::ErrorKind::UnexpectedEof,
];

pub(crate) fn of_io(error: &io::Error, tls: bool) -> Fault {
    match error.kind() {
        io::ErrorKind::InvalidData if tls => handshake::of_io(error),
        _ if is_closed(error) => closed_early(&io_message(error)),
        _ => Fault::of_io(error),
    }
}

/// Whether the error means that the server has closed the connection.
pub(crate) fn is_closed(error: &io::Error) -> bool {
    CLOSED.contains(&error.kind())
}

/// Rebuilds an `io::Error` from fred's message. fred only passes on the error's `Debug` text, or
/// its own text at the end of the stream.
fn restore_io_error(text: &str) -> io::Error {
    let mut kinds = CLOSED.into_iter().chain([io::ErrorKind::InvalidData, io::ErrorKind::ConnectionRefused]);
    let kind = match kinds.find(|kind| text.contains(&format!("{kind:?}"))) {
        Some(kind) => kind,
        None if text.contains("Connection closed") => io::ErrorKind::UnexpectedEof,
        None => io::ErrorKind::Other,
    };
    io::Error::new(kind, message(text))
}

/// Extracts the last field from `Os { .., message: "..." }` or `Custom { .., error: ... }`. Any
/// other text is returned unchanged.
fn message(text: &str) -> &str {
    let field = ["message: ", "error: "].iter().find_map(|name| text.split_once(name));
    match field {
        Some((_, value)) => value.trim_end_matches([' ', '}']).trim_matches('"'),
        None => text,
    }
}

/// Classifies an error reply. Returns `None` if the reply does not prove that the command changed
/// nothing.
pub(crate) fn server_error(text: &str) -> Option<NodeErrorKind> {
    reason(text).map(|(_, kind)| kind)
}

/// Whether the reason of an error reply is `wanted`, which must be one of the known
/// [`reasons`](super::reasons).
pub(crate) fn has_reason(text: &str, wanted: &str) -> bool {
    reason(text).is_some_and(|(found, _)| found == wanted)
}

/// Maps an error reply to a [`Cause`]. Even an unrecognised error shows that the server is running.
pub(crate) fn cause_of(text: &str) -> Cause {
    match reason(text).map(|(lead, _)| lead) {
        Some("NOSCRIPT") => Cause::NoScript,
        Some("NOAUTH") => Cause::LoginRequired,
        Some("NOPERM") => Cause::NoPermission,
        Some("NOREPLICAS") => Cause::NoReplicas,
        Some("CLUSTERDOWN") => Cause::ClusterDown,
        Some("CROSSSLOT") => Cause::Unguardable,
        Some("DENIED") => Cause::ProtectedMode,
        Some("max number of clients") => Cause::ConnectionLimit,
        Some(NO_PASSWORD) => Cause::UnusedPassword,
        None if text.contains("cluster support disabled") => Cause::NoCluster,
        _ => Cause::CannotServe,
    }
}

/// Converts a Redis error reply into a `Fault`.
fn of_reply(kind: NodeErrorKind, text: &str, detail: String) -> Fault {
    Fault::not_applied(kind, detail).with_cause(cause_of(text))
}

/// Converts a Redis error reply into a `Fault` whose message is the server's text, unchanged.
pub(crate) fn verbatim(text: &str) -> Fault {
    of_reply(server_error(text).unwrap_or(NodeErrorKind::Protocol), text, text.to_owned())
}

/// Whether the server closes the connection after an error reply with this cause.
pub(crate) fn is_final(cause: Cause) -> bool {
    matches!(cause, Cause::ConnectionLimit | Cause::ProtectedMode)
}

/// Strips the script's hash and line number from an error reply, along with the trailing line break
/// that Redis 6.2 sometimes adds.
fn without_script(text: &str) -> &str {
    // Drop this advice, which is meant for the authors of client libraries.
    let text = text.trim_end_matches(" Please use EVAL.");
    let from = reason(text).and_then(|(lead, _)| text.find(lead)).unwrap_or(0);
    let message = text.get(from..).unwrap_or(text);

    // The reason itself can have the same words, as in "ACL failure in script: ...".
    let message = match message.rsplit_once(" script: ") {
        Some((message, location)) if location.contains("on @user_script:") => message,
        _ => message,
    };
    message.trim_end_matches(['\r', '\n', '.'])
}

/// The setting for how many replicas a master needs in order to accept writes. Before Redis 7.0,
/// scripts can write regardless of it.
pub(crate) const NEEDED_REPLICAS: &str = "min-replicas-to-write";

/// Advice for a server that lacks a command of the scripts.
pub(crate) const RESTORE_COMMANDS: &str = "remove their rename-command lines from its configuration, and restart \
    it; ACL rules can deny them to other users instead";

/// Advice for when a Cluster redirects a client that is not configured for a Cluster.
const CLUSTER_HINT: &str = "; this server is a member of a Redis Cluster: give several of its addresses \
    (RedisConfig::cluster, addrs in [lock.redis]), or set cluster = true. Either needs restartGuard = false";

/// Advice for an error reply, to be appended to it.
fn remedy(text: &str) -> &'static str {
    match reason(text) {
        Some((NO_PASSWORD | "Client sent AUTH", _)) => {
            "; a password is configured here and none on the server: set requirepass there, or leave it out here"
        }
        Some(("OOM", _)) => {
            "; its memory is full: raise maxmemory, move other data elsewhere, or lower fencingRetention if you use many lock names"
        }
        Some(("MISCONF", _)) => {
            "; it cannot write to its disk: free up disk space, and see its log for the reason"
        }
        Some(("NOREPLICAS", _)) => {
            "; it has fewer replicas than min-replicas-to-write requires: bring them back, and keep that setting if \
             a replica can replace this master"
        }
        Some((_, NodeErrorKind::ReadOnly)) => "; the node is not accepting writes",
        Some(("CROSSSLOT", _)) => {
            "; the server is sharded: set cluster = true and restartGuard = false for a Redis Cluster, or \
             only the latter behind a sharding proxy"
        }
        Some((_, NodeErrorKind::Moved)) => CLUSTER_HINT,
        _ => "",
    }
}

/// Converts the error reply to the command `name` into a `Fault`. Use this for commands where it
/// does not matter whether they took effect.
pub(crate) fn refused_command(name: &str, text: &str) -> Fault {
    // A proxy whose backend is down rejects the first commands with an error of its own, so treat
    // that as transient.
    let may_be_outage = matches!(name, "AUTH" | "INFO") && !text.contains(WRONG_ARGUMENTS);
    let text = if name == "AUTH" { without_echo(text) } else { text };

    let kind = match server_error(text) {
        Some(kind) => kind,
        None if may_be_outage => NodeErrorKind::NotReady,
        None => NodeErrorKind::Protocol,
    };
    of_reply(kind, text, format!("the server refused {name}: {text}{}", remedy(text)))
}

/// Converts the error reply to one of our scripts into a `NodeError`. `acl_rule` returns the full
/// list of required permissions, because not every server says which one is missing.
pub(crate) fn refused_by_server(
    node: &Arc<str>,
    operation: &str,
    text: &str,
    acl_rule: impl FnOnce() -> String,
) -> NodeError {
    let kind = server_error(text);
    let hint = match kind {
        Some(NodeErrorKind::WrongType) => {
            "; the key holds a value that is not a lock, choose another prefix or name".to_owned()
        }
        Some(NodeErrorKind::Denied) => format!("; the ACL user needs {}", acl_rule()),
        _ if has_reason(text, "NOSCRIPT") => {
            "; the server has lost the scripts, and the client reloads them: try again".to_owned()
        }
        // Redis 6 cannot test for its commands in advance, and this error does not name the command.
        _ if has_reason(text, "Unknown Redis command") || has_reason(text, "Unknown command") => {
            format!("; locks need GET, SET, DEL, PEXPIRE, PTTL and TIME: {RESTORE_COMMANDS}")
        }
        _ => remedy(text).to_owned(),
    };

    // Only a known reason proves that the script has changed nothing.
    let detail = format!("{operation} was refused: {}{hint}", without_script(text));
    match kind {
        Some(kind) => of_reply(kind, text, detail).to_error(node),
        None => of_reply(NodeErrorKind::Protocol, text, detail).with_effect(Effect::Unknown).to_error(node),
    }
}

/// The error for a failed read of the marker.
pub(crate) fn unreadable_marker(failure: Fault) -> Fault {
    let kind = match failure.kind {
        // This is not a lock's key, so treat the error as transient. The node works again as soon
        // as someone deletes the key.
        NodeErrorKind::WrongType => NodeErrorKind::NotReady,
        kind => kind,
    };
    failure.with_kind(kind).about(&format!("its marker ({}) cannot be read", keys::MARKER))
}

/// The error for a marker in a format that this version does not know.
pub(crate) fn later_marker() -> Fault {
    let detail = format!(
        "its marker ({}) was written by a later version of this library; update this client",
        keys::MARKER
    );
    Fault::not_applied(NodeErrorKind::Foreign, detail).with_cause(Cause::LaterMarker)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::tests::recorded::RECORDINGS;

    fn io(text: &str, tls: bool) -> Fault {
        of_attempt(&Error::new(ErrorKind::IO, text.to_owned()), tls)
    }

    #[test]
    fn io_errors_say_what_happened_in_plain_words() {
        let refused =
            io(r#"Os { code: 111, kind: ConnectionRefused, message: "Connection refused" }"#, false);
        assert_eq!(
            refused,
            Fault::not_applied(NodeErrorKind::Unreachable, "connection refused").with_cause(Cause::Refused)
        );

        let handshake = "Custom { kind: InvalidData, error: InvalidCertificate(UnknownIssuer) }";
        let untrusted = io(handshake, true);
        assert_eq!(untrusted.kind, NodeErrorKind::Tls);
        assert!(
            untrusted.to_string().contains("TLS failed: the server's certificate was issued by an authority"),
            "{}",
            untrusted.to_string()
        );

        let reset =
            io(r#"Os { code: 104, kind: ConnectionReset, message: "Connection reset by peer" }"#, false);
        assert_eq!(reset.kind, NodeErrorKind::Unreachable);
        assert!(reset.to_string().contains("(connection reset by peer); is it"), "{}", reset.to_string());

        assert_eq!(io("é", false).to_string(), "é");
    }

    #[test]
    fn errors_show_the_reason_without_script_details() {
        let full = "OOM command not allowed when used memory > 'maxmemory'";
        for text in [
            "OOM command not allowed when used memory > 'maxmemory'. script: 0a, on @user_script:2.",
            "ERR Error running script (call to f_0a): @user_script:2: @user_script: 2: -OOM command not allowed when \
             used memory > 'maxmemory'.\r\n",
        ] {
            assert_eq!(without_script(text), full);
        }
        for text in ["ERR proxy: gone", "ACL failure in script: No permissions to access a key"] {
            assert_eq!(without_script(text), text);
        }
    }

    /// The kind and the cause of a recorded error, and the possible ends of its message.
    fn expected(error: &str) -> (Option<NodeErrorKind>, Cause, &'static [&'static str]) {
        use Cause::*;
        use NodeErrorKind::{Denied, NotReady, ReadOnly, Unsupported, WrongType};

        let (kind, cause, ends): (_, _, &[_]) = match error {
            "no-password" => (Denied, UnusedPassword, &["is correct?"]),
            "wrong-password" => (Denied, CannotServe, &["user is disabled"]),
            "no-login" => (Denied, LoginRequired, &["Authentication required"]),
            "command-denied" => (Denied, NoPermission, &["'get' command", "or its subcommand"]),
            "key-denied" => (Denied, NoPermission, &["access a key", "used as arguments"]),
            "command-denied-in-script" => (Denied, CannotServe, &["'pexpire' command", "or subcommand"]),
            "key-denied-in-script" => (Denied, CannotServe, &["access a key", "command arguments"]),
            "no-script" => (NotReady, NoScript, &["No matching script"]),
            "busy" => (NotReady, CannotServe, &["SHUTDOWN NOSAVE"]),
            "too-many-clients" => (NotReady, ConnectionLimit, &["clients reached"]),
            "no-database" => (Unsupported, CannotServe, &["out of range"]),
            "unknown-command" => (Unsupported, CannotServe, &["'k'", "`k`,"]),
            "unknown-command-in-script" => (Unsupported, CannotServe, &["from script", "from Lua script"]),
            "forbidden-in-script" => (Unsupported, CannotServe, &["from script", "from scripts"]),
            "wrong-type" => (WrongType, CannotServe, &["kind of value"]),
            "full" => (ReadOnly, CannotServe, &["'maxmemory'"]),
            "replica" => (ReadOnly, CannotServe, &["read only replica"]),
            "no-replicas" => (ReadOnly, NoReplicas, &["replicas to write"]),
            "no-cluster" => return (None, NoCluster, &["support disabled"]),
            _ => panic!("unknown error: {error}"),
        };
        (Some(kind), cause, ends)
    }

    #[test]
    fn errors_of_every_version_keep_their_kind_and_reason() {
        for recording in RECORDINGS {
            for line in recording.section("errors").lines() {
                let (error, text) = line.split_once(": ").unwrap();
                let (kind, cause, ends) = expected(error);

                let shown = without_script(text);
                assert_eq!((server_error(text), cause_of(text)), (kind, cause), "{}: {line}", recording.name);
                assert!(ends.iter().any(|end| shown.ends_with(end)), "{}: {shown}", recording.name);
                assert!(!shown.contains("user_script"), "{}: {shown}", recording.name);
            }
        }
    }

    /// Error replies of Redis and Valkey that the recordings lack.
    #[test]
    fn refusal_reason_is_found_in_every_reply_format() {
        use NodeErrorKind::{Denied, Moved, NotReady, ReadOnly, Unsupported, WrongType};
        for (text, kind) in [
            ("@user_script:2: WRONGTYPE Operation against a key holding the wrong kind of value", WrongType),
            ("@user_script: 1: -OOM command not allowed when used memory > 'maxmemory'.\r\n", ReadOnly),
            ("ERR OOM command not allowed when used memory > 'maxmemory'.", ReadOnly),
            ("@user_script: 1: -READONLY You can't write against a read only replica.", ReadOnly),
            ("MISCONF Redis is configured to save RDB snapshots, but it's currently unable to", ReadOnly),
            (
                "=[C]: -1: The user executing the script can't access at least one of the keys mentioned",
                Denied,
            ),
            ("LOADING Redis is loading the dataset in memory", NotReady),
            ("ASK 3999 127.0.0.1:6381", NotReady),
            ("CLUSTERDOWN Hash slot not served", NotReady),
            ("ERR unknown command `CONFIG`, with args beginning with: `GET`, `x: OOM`, ", Unsupported),
            ("@user_script: 1: Unknown Redis command called from Lua script", Unsupported),
            ("MOVED 3999 127.0.0.1:6381", Moved),
            ("ERR Script attempted to access a non local key in a cluster node script: 0a", Moved),
        ] {
            assert_eq!(server_error(text), Some(kind), "{text}");
        }
    }

    #[test]
    fn unrecognised_error_has_an_unknown_effect() {
        for text in [
            "",
            "ERR",
            "BU",
            "BUSYGROUP Consumer Group name already exists",
            "ERR proxy: upstream failed",
            "ERR proxy: no route for key 'a: OOM'",
            "ERR no route for OOM",
            "ERR Error running script (call to f_0a)",
        ] {
            assert_eq!(server_error(text), None, "{text}");
            assert_eq!(refused_by_server(&"n".into(), "acquire", text, String::new).effect, Effect::Unknown);
        }
    }

    #[test]
    fn names_of_keys_and_users_are_not_taken_for_a_reason() {
        for (text, kind) in [
            (
                "WRONGTYPE the fencing counter is not a number; delete redlock:READONLY: OOM",
                NodeErrorKind::WrongType,
            ),
            ("ERR ACL failure in script: User OOM has no permissions to run", NodeErrorKind::Denied),
            ("NOPERM User NOSCRIPT has no permissions to run the 'set' command", NodeErrorKind::Denied),
        ] {
            assert_eq!(server_error(text), Some(kind), "{text}");
            assert!(["READONLY", "OOM", "NOSCRIPT"].iter().all(|word| !has_reason(text, word)), "{text}");
        }
    }

    #[test]
    fn refused_login_hides_the_echo() {
        for text in [
            "ERR unknown command 'AUTH', with args beginning with: 'locker' 'zebra'",
            "WRONGPASS zebra is not the password",
            "ERR proxy: cannot route AUTH zebra",
        ] {
            let by_fred = of_attempt_with_password(&Error::new(ErrorKind::Unknown, text), false);
            let own = refused_command("AUTH", text);
            assert!(
                !own.to_string().contains("zebra") && !by_fred.to_string().contains("zebra"),
                "{own}; {by_fred}"
            );
            assert_eq!(own.kind, server_error(text).unwrap_or(NodeErrorKind::NotReady));
        }
    }

    #[test]
    fn an_error_says_what_to_do() {
        let error = |text| refused_by_server(&"n".into(), "acquire", text, || "+set".to_owned()).to_string();
        for (text, advice) in [
            ("NOREPLICAS Not enough good replicas to write.", "min-replicas-to-write"),
            ("OOM command not allowed when used memory > 'maxmemory'.", "raise maxmemory"),
            ("MISCONF Errors writing to the AOF file: No space left on device", "disk"),
            ("ERR ACL failure in script: No permissions to access a key", "the ACL user needs +set"),
            ("WRONGTYPE Operation against a key", "another prefix or name"),
        ] {
            assert!(error(text).contains(advice), "{}", error(text));
        }
        let text = "ERR AUTH <password> called without any password configured for the default user.";
        assert!(refused_command("AUTH", text).to_string().contains("set requirepass there"));
    }
}
