//! What a member says to a four-letter word: a connection of its own, a word, and the answer until it closes.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::shared::Shared;
use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::task::within;

/// Longer answers are cut off.
const LONGEST: u64 = 64 * 1_024;

/// The version of the first member that tells it.
pub(super) async fn version(shared: &Shared) -> Result<String, String> {
    // The port takes nothing but TLS then.
    if shared.config.access.tls.is_some() {
        return Err("four-letter words are not asked for over TLS".to_owned());
    }
    let mut reason = String::new();
    for member in &shared.config.members {
        let answer =
            match within(&*shared.env, shared.config.access.connect_timeout, ask(shared, member, b"srvr"))
                .await
            {
                Some(answer) => answer.map_err(|error| error.to_string()),
                None => Err("no reply in time".to_owned()),
            };
        match answer.and_then(|text| parse(&text)) {
            Ok(version) => return Ok(version),
            Err(problem) => reason = format!("{member}: {problem}"),
        }
    }
    Err(reason)
}

async fn ask(shared: &Shared, member: &Endpoint, word: &[u8]) -> std::io::Result<String> {
    let mut stream = shared.dialer.open(member).await.map_err(std::io::Error::other)?.0.boxed();
    stream.write_all(word).await?;
    let mut answer = Vec::new();
    stream.take(LONGEST).read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Reads the version out of a line such as `Zookeeper version: 3.8.0-5a02a05, built on ...`.
fn parse(text: &str) -> Result<String, String> {
    let line = text.lines().find_map(|line| line.strip_prefix("Zookeeper version: "));
    let version = line.and_then(|line| line.trim().split([',', '-', ' ']).next());
    let version = version.filter(|version| !version.is_empty()).map(str::to_owned);
    version.ok_or_else(|| "it does not answer `srvr` (4lw.commands.whitelist)".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_and_a_refusal_is_none() {
        let text = "Zookeeper version: 3.8.0-5a02a05, built on 2022-02-25 08:49 UTC\nOutstanding: 0\nMode: follower\n";
        assert_eq!(parse(text).unwrap(), "3.8.0");
        assert!(parse("srvr is not executed because it is not in the whitelist.\n").is_err());
        assert!(parse("This ZooKeeper instance is not currently serving requests\n").is_err());
    }
}
