//! The sockets between the processes of redlock, and their messages.

pub(super) mod channel;
pub(super) mod messages;
