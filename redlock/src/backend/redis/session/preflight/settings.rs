//! The settings that the checks read with `CONFIG GET`, by name.

use super::judge;
use super::unread::{Unread, unread};
use crate::backend::redis::codec::reply;
use crate::backend::redis::session::server_reads::SettingReplies;
use crate::backend::redis::transport::connection::Connection;

/// The value of each setting that a check has asked for, or the reason why it could not be read.
#[derive(Debug)]
pub(super) struct Settings(pub(super) Vec<(&'static str, Result<String, Unread>)>);

impl Settings {
    /// Reads the settings of all checks. All commands are sent at the first poll, and none unless
    /// `may_read` permits it.
    pub(super) async fn read(connection: &Connection, may_read: Result<(), Unread>) -> Self {
        let names = if may_read.is_ok() { judge::needed_settings() } else { Vec::new() };
        Self::of(&SettingReplies::read(connection, names).await, &may_read)
    }

    /// Parses the settings of all checks. If `may_read` is an error, that is the result for each.
    pub(super) fn of(replies: &SettingReplies, may_read: &Result<(), Unread>) -> Self {
        let mut values = Vec::new();
        for name in judge::needed_settings() {
            values.push((name, may_read.clone().and_then(|()| value(replies, name))));
        }
        Self(values)
    }

    pub(super) fn get(&self, name: &str) -> Result<&str, Unread> {
        let entry = self.0.iter().find(|(known, _)| *known == name);
        debug_assert!(entry.is_some(), "no check lists the setting {name}");

        let Some((_, value)) = entry else { return Err(Unread::new("it was not requested")) };
        value.as_deref().map_err(Unread::clone)
    }

    /// Whether the setting could be read, and has this value.
    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        self.get(name) == Ok(value)
    }
}

pub(super) async fn read_one(
    connection: &Connection,
    name: &'static str,
    may_read: Result<(), Unread>,
) -> Result<String, Unread> {
    may_read?;
    value(&SettingReplies::read(connection, vec![name]).await, name)
}

fn value(replies: &SettingReplies, name: &str) -> Result<String, Unread> {
    let frame = replies.get(name).map_err(|failure| unread(&failure))?;
    setting(reply::texts(frame).as_deref(), name)
}

/// The value in a reply to CONFIG GET.
pub(super) fn setting(reply: Option<&[&str]>, name: &str) -> Result<String, Unread> {
    match reply {
        Some([found, value]) if *found == name => Ok((*value).to_owned()),
        _ => Err(Unread::new("the server does not report it")),
    }
}
