//! The settings that the checks read with `CONFIG GET`, by name.

use std::sync::Arc;

use futures::future::join_all;

use super::judge::{self, Unread};
use super::query;
use crate::backend::redis::codec::reply;
use crate::backend::redis::transport::connection::Connection;

/// The value of each setting that a check has asked for, or the reason why it could not be read.
#[derive(Debug)]
pub(super) struct Settings(pub(super) Vec<(&'static str, Result<String, Unread>)>);

impl Settings {
    /// Reads the settings of all checks. All commands are sent at the first poll, and none unless
    /// `may_read` permits it.
    pub(super) async fn read(connection: &Arc<Connection>, may_read: Result<(), Unread>) -> Self {
        let names = judge::needed_settings();
        let values = join_all(names.iter().map(|name| read_one(connection, name, may_read.clone()))).await;
        Self(names.into_iter().zip(values).collect())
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
    connection: &Arc<Connection>,
    name: &'static str,
    may_read: Result<(), Unread>,
) -> Result<String, Unread> {
    may_read?;
    let frame = query(connection, "CONFIG", vec!["GET".into(), name.into()]).await?;
    judge::setting(reply::texts(&frame).as_deref(), name)
}
