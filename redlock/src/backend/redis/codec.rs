//! The data formats: keys, stored values, scripts, and their arguments and replies. Nothing here
//! does I/O.
//!
//! An [`operation`] is encoded as the [`keys`] and the [`packed`] arguments for one of the
//! [`scripts`]. [`script_reply`] parses the result. [`reasons`] recognises the errors that prove
//! that nothing has changed, and [`failure`] words them.

pub(super) mod call_id;
mod counter_value;
pub(super) mod failure;
pub(super) mod keys;
pub(super) mod operation;
pub(super) mod packed;
pub(super) mod readers;
pub(super) mod reasons;
pub(super) mod reply;
pub(super) mod script_call;
pub(super) mod script_reply;
pub(super) mod scripts;
pub(super) mod server_info;
