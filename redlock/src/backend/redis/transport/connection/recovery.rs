//! Recovers from replies such as `NOSCRIPT` and `CROSSSLOT`, for example by asking for a new
//! session. Those requests have failed anyway, so this only helps later ones to succeed.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use fred::interfaces::Resp3Frame;

use super::Connection;
use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::fault::Fault;
use crate::backend::redis::codec::failure::has_reason;
use crate::backend::redis::codec::script_call::ScriptCall;
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::scripts::{Hashes, Script};
use crate::backend::redis::codec::{keys, reply};
use crate::env::lock;

/// The state of a connection, as far as the server's replies have revealed it.
#[derive(Default)]
pub(super) struct Condition {
    /// Whether the server has accepted a login. If so, `NOAUTH` means that the login has expired.
    is_logged_in: AtomicBool,
    /// Whether the server has refused a script because its keys were in different hash slots.
    is_sharded: AtomicBool,
    /// Whether the server has replied `NOSCRIPT` since the last session setup.
    lacks_script: AtomicBool,
    /// The error with which the server refused the latest `SCRIPT LOAD`, if the reason was that it
    /// does not accept writes.
    script_refusal: Mutex<Option<Fault>>,
}

impl Connection {
    pub(crate) fn on_login(&self) {
        self.condition.is_logged_in.store(true, Ordering::Release);
    }

    /// Sets whether requests may be sent in batches. A member of a Cluster only accepts keys of one
    /// slot.
    pub(crate) fn allow_batches(&self, allow: bool) {
        lock(&self.output).queue.has_batches = allow && !self.is_sharded();
    }

    /// Whether the server is known to refuse scripts with keys of several slots.
    pub(crate) fn is_sharded(&self) -> bool {
        self.condition.is_sharded.load(Ordering::Acquire)
    }

    /// Reads keys from several hash slots, so that the connection detects a sharding proxy before
    /// a real request fails because of it.
    pub(crate) async fn detect_shards(&self, hashes: &Hashes) {
        let keys = [b"0", b"1", b"2"].map(|name| keys::auxiliary(name));
        self.call_script(ScriptCall::new(hashes.of(Script::Inspect), keys)).await;
    }

    /// Sets the connection up again, or closes it, if a reply requires that.
    #[inline]
    pub(super) fn handle(&self, reply: &ScriptReply) {
        match reply {
            ScriptReply::Refused(text) if has_reason(text, "NOSCRIPT") => self.on_missing_script(),
            // The server has become a replica.
            ScriptReply::Refused(text) if has_reason(text, "READONLY") => {
                self.control.send(ControlRequest::SetUp)
            }
            // The server is a proxy in front of a Cluster, so stop sending batches.
            ScriptReply::Refused(text) if has_reason(text, "CROSSSLOT") => {
                self.condition.is_sharded.store(true, Ordering::Release);
                self.allow_batches(false);
            }
            ScriptReply::Returned(returned) if returned.is_unmarked() => {
                self.control.send(ControlRequest::SetUp)
            }
            ScriptReply::ProtocolError(_) => self.control.send(ControlRequest::Close),
            ScriptReply::Returned(_) | ScriptReply::Refused(_) => {}
        }
    }

    /// Requests a new session setup to reload the scripts. The setup reads the ids first, because
    /// the server process may have changed.
    pub(crate) fn on_missing_script(&self) {
        self.set_echo_script(None);
        self.condition.lacks_script.store(true, Ordering::Release);
        self.control.send(ControlRequest::SetUp);
    }

    /// Whether the server has replied `NOSCRIPT`, and no session setup has started reloading the
    /// scripts yet.
    pub(crate) fn lacks_script(&self) -> bool {
        self.condition.lacks_script.load(Ordering::Acquire)
    }

    /// Returns whether the server has replied NOSCRIPT since the last call of this function.
    pub(crate) fn take_missing_script(&self) -> bool {
        self.condition.lacks_script.swap(false, Ordering::AcqRel)
    }

    /// The error with which the server refused to load scripts, if it did. This happens when it is
    /// out of memory.
    pub(crate) fn script_refusal(&self) -> Option<Fault> {
        lock(&self.condition.script_refusal).clone()
    }

    /// Records the result of loading a script.
    pub(crate) fn set_script_refusal(&self, refusal: Option<Fault>) {
        *lock(&self.condition.script_refusal) = refusal;
    }

    #[inline]
    pub(super) fn shows_expired_login(&self, frame: &Resp3Frame) -> bool {
        let Some(error) = reply::error(frame) else { return false };
        has_reason(&error, "NOAUTH") && self.condition.is_logged_in.load(Ordering::Acquire)
    }
}
