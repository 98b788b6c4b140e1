//! Checks, with a single script, whether a server accepts writes and which commands the user may
//! run.
//!
//! The script does not try those commands, because the server records each denied command in its
//! `ACL LOG`, which security monitoring may alert on. Instead, from Redis 7.0 on, it asks what the
//! ACL allows (`redis.acl_check_cmd`). To see whether the server accepts writes, it makes a no-op
//! write to a missing key.

use std::sync::Arc;

use fred::bytes_utils::Str;
use fred::interfaces::Resp3Frame;
use fred::types::Value;
use futures::future::BoxFuture;

use super::unread::{Unread, unread};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::verbatim;
use crate::backend::redis::codec::reply;
use crate::backend::redis::codec::scripts::hash_of;
use crate::backend::redis::codec::server_info::Server;
use crate::backend::redis::session::script_loading::load_and_call;
use crate::backend::redis::transport::connection::Connection;
use crate::compact::join_all;
use crate::node::{Cause, NodeErrorKind};

/// The text of `check.lua`. It is the same for every server, so the handshake can call it before it
/// knows the process. An examination first [binds](Server::bind) it to the process.
pub(crate) const SCRIPT: &str = include_str!("../../codec/scripts/check.lua");

/// A server closes a connection that has not logged in if a command has more words than this.
const MAX_WORDS: usize = 10;

/// Whether we may run a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum May {
    /// The ACL allows it.
    Yes,
    /// The ACL denies it.
    No,
    /// The server does not have this command, so trying it cannot violate the ACL.
    NoSuchCommand,
}

/// A server's reply to the check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checked {
    /// The error reply to a write that would have changed nothing.
    pub(super) refusal: Option<Fault>,
    /// One answer per command, in order. `None` if the server cannot test permissions (Redis 6).
    pub(super) may: Option<Vec<May>>,
}

/// The outcome of the check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CheckResult {
    /// The server has run the check, or refuses all writes.
    ScriptReply(Checked),
    /// The user may not run this command, which the check itself needs.
    Lacks(&'static str),
    /// The check has failed for another reason.
    Unread(Unread),
}

impl CheckResult {
    /// Classifies a failure of `command` during the check. Returns an error if the lock's scripts
    /// would fail in the same way.
    fn of(failure: Fault, command: &'static str) -> Result<Self, Fault> {
        match failure.kind {
            NodeErrorKind::Denied => Ok(Self::Lacks(command)),
            NodeErrorKind::Unsupported | NodeErrorKind::Protocol => {
                let failure =
                    failure.about("it cannot run the lock's Lua scripts, which need TIME and cmsgpack");
                Err(Fault::not_applied(NodeErrorKind::Unsupported, failure.to_string()))
            }
            _ if failure.cause == Cause::ClusterDown => {
                Ok(Self::ScriptReply(Checked { refusal: Some(failure), may: None }))
            }
            _ => Ok(Self::Unread(unread(&failure))),
        }
    }

    /// Whether we may run each tested command, if the server can test that.
    pub(super) fn may(&self) -> Option<&[May]> {
        match self {
            Self::ScriptReply(checked) => checked.may.as_deref(),
            Self::Lacks(_) | Self::Unread(_) => None,
        }
    }
}

/// Runs the check. `key` should be a key that nobody writes. Each command must include all its
/// arguments, because the server crashes when it looks up the keys of an incomplete command.
pub(super) fn check<'a>(
    connection: &'a Arc<Connection>,
    server: &'a Server,
    key: Value,
    commands: Vec<Vec<Value>>,
) -> BoxFuture<'a, Result<CheckResult, Fault>> {
    Box::pin(async move {
        let script = server.bind(SCRIPT.to_owned());
        let reply =
            match load_and_call(connection, script, |hash| call(connection, hash, &key, &commands)).await {
                Ok(reply) => reply,
                Err(failure) => return CheckResult::of(failure, "SCRIPT LOAD"),
            };

        let failure = match reply.map(|frame| read(&frame)) {
            Ok(Some(checked)) => return Ok(CheckResult::ScriptReply(checked)),
            Ok(None) => return Ok(CheckResult::Unread(Unread::new("its reply to a script is malformed"))),
            Err(failure) => failure,
        };

        // A server that is out of memory may refuse to even load the script.
        if let Some(refusal) = connection.script_refusal()
            && failure.kind == NodeErrorKind::NotReady
        {
            return Ok(CheckResult::ScriptReply(Checked { refusal: Some(refusal), may: None }));
        }
        CheckResult::of(failure, "EVALSHA")
    })
}

/// Runs the check during the handshake, when the login may yet fail. All calls are sent at the
/// first poll. Returns `None` if any of them fails, for example because the script is not loaded.
pub(super) fn check_early(
    connection: &Connection,
    key: Option<Value>,
    commands: Vec<Vec<Value>>,
) -> BoxFuture<'_, Option<Checked>> {
    Box::pin(async move {
        let calls = short_calls(key, &commands).into_iter().map(|call| connection.command("EVALSHA", call));

        let mut all = Checked { refusal: None, may: Some(Vec::new()) };
        for reply in join_all(calls).await {
            let checked = read(&reply.ok()?)?;
            all.refusal = all.refusal.or(checked.refusal);
            all.may = all.may.zip(checked.may).map(|(earlier, may)| [earlier, may].concat());
        }

        // The answers are matched to the commands by their position.
        let is_complete = all.may.as_ref().is_none_or(|may| may.len() == commands.len());
        is_complete.then_some(all)
    })
}

/// Spreads the commands over calls of at most [`MAX_WORDS`], in order. The last call has the key.
fn short_calls(key: Option<Value>, mut commands: &[Vec<Value>]) -> Vec<Vec<Value>> {
    let hash = hash_of(SCRIPT);
    // `EVALSHA` itself is one of the words.
    let fits = |commands: &[Vec<Value>]| arguments(&hash, None, commands).len() < MAX_WORDS;

    let mut calls = Vec::new();
    while commands.len() > 1 {
        let count = if commands.len() > 2 && fits(&commands[..2]) { 2 } else { 1 };
        let (first, rest) = commands.split_at(count);
        calls.push(arguments(&hash, None, first));
        commands = rest;
    }

    calls.push(arguments(&hash, key, commands));
    calls
}

async fn call(
    connection: &Connection,
    hash: Str,
    key: &Value,
    commands: &[Vec<Value>],
) -> Result<Resp3Frame, Fault> {
    match connection.command("EVALSHA", arguments(&hash, Some(key.clone()), commands)).await {
        // The key is forbidden, or belongs to another master. The permissions can be checked
        // without it.
        Err(failure) if matches!(failure.kind, NodeErrorKind::Denied | NodeErrorKind::Moved) => {
            connection.command("EVALSHA", arguments(&hash, None, commands)).await
        }
        reply => reply,
    }
}

/// The arguments of EVALSHA.
fn arguments(hash: &Str, key: Option<Value>, commands: &[Vec<Value>]) -> Vec<Value> {
    let mut all: Vec<Value> = vec![hash.clone().into(), i64::from(key.is_some()).into()];
    all.extend(key);
    for words in commands {
        all.push(i64::try_from(words.len()).unwrap_or(0).into());
        all.extend_from_slice(words);
    }
    all
}

/// Parses the reply of `check.lua`: the error of the write or an empty text, and a code for each
/// command.
fn read(frame: &Resp3Frame) -> Option<Checked> {
    let Resp3Frame::Array { data, .. } = frame else { return None };
    let (refusal, codes) = data.split_first()?;

    let refusal = reply::text(refusal)?.trim_end();
    let may = codes.iter().map(parse_permission).collect::<Option<Vec<_>>>()?;

    Some(Checked {
        refusal: if refusal.is_empty() { None } else { Some(verbatim(refusal)) },
        may: if may.is_empty() { None } else { Some(may) },
    })
}

fn parse_permission(code: &Resp3Frame) -> Option<May> {
    match code {
        Resp3Frame::Number { data: 0, .. } => Some(May::No),
        Resp3Frame::Number { data: 1, .. } => Some(May::Yes),
        Resp3Frame::Number { data: 2, .. } => Some(May::NoSuchCommand),
        _ => None,
    }
}
