//! Reads the arguments that name a server. Other users can see them in the process list, so a URL
//! with a password comes from a file.

use std::fs::File;
use std::io::{self, Read as _};

use crate::exit::CliError;
use crate::parse;

/// The largest file that can hold one URL.
const MAX_FILE_BYTES: u64 = 16 * 1024;

/// The URL that the argument called `name` gives directly, or as `@FILE`.
pub(super) fn url(name: &str, argument: &str) -> Result<String, CliError> {
    // Check a path too, because an error would show a URL that is given in its place.
    let path = argument.strip_prefix('@');
    if has_password(path.unwrap_or(argument)) {
        return Err(CliError::Misconfigured(format!(
            "{name}: the URL has a password, which other users can read in the process list; put the URL into \
             a file and pass @FILE, or leave out the login if this Redis has that of the first node"
        )));
    }

    let Some(path) = path else { return Ok(argument.to_owned()) };
    read_url(path).map_err(|error| CliError::Misconfigured(format!("{name}: {path}: {error}")))
}

/// Fails if an address of `--gone` has a login.
pub(super) fn refuse_logins(gone: &[String]) -> Result<(), CliError> {
    if !gone.iter().any(|address| has_password(address)) {
        return Ok(());
    }

    Err(CliError::Misconfigured(
        "--gone: the address has a password, which other users can read in the process list; write only \
         HOST:PORT"
            .to_owned(),
    ))
}

/// Whether the server is written as `[scheme://][user]:password@host`. The password may contain a
/// slash that should have been encoded.
fn has_password(server: &str) -> bool {
    let after_scheme = server.split_once("://").map_or(server, |(_, rest)| rest);
    let Some((login, _)) = after_scheme.rsplit_once('@') else { return false };

    let is_path = login.starts_with('/');
    !is_path && login.split_once(':').is_some_and(|(_, password)| !password.is_empty())
}

fn read_url(path: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other("the file is larger than 16 KiB; it must contain only the URL"));
    }

    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| io::Error::other("the file is not UTF-8; save it in that encoding"))?;
    let url = parse::trim(&text);

    // Without a scheme, this may be a password file, whose text would be shown as a host name.
    if !url.contains("://") || url.contains(['\n', '\r']) {
        return Err(io::Error::other(
            "the file must contain one line, with the URL and its scheme, such as redis://",
        ));
    }
    Ok(url.to_owned())
}
