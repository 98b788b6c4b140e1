//! Stands for a mail service, whose effects cannot be part of a transaction.

use std::env;

use anyhow::ensure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::locked::WORK_LIMIT;

/// Sends one line to `MAIL_SERVER`, which is `HOST:PORT` and replies with `ok`.
pub(crate) async fn send(text: &str) -> anyhow::Result<()> {
    let Ok(server) = env::var("MAIL_SERVER") else {
        println!("mail: {text}");
        return Ok(());
    };

    tokio::time::timeout(WORK_LIMIT, deliver(&server, text)).await?
}

async fn deliver(server: &str, text: &str) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(format!("{text}\n").as_bytes()).await?;

    let mut reply = String::new();
    stream.read_to_string(&mut reply).await?;
    ensure!(reply.trim() == "ok", "the mail server has replied {reply:?}");
    Ok(())
}
