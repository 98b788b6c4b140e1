//! Reads files whose paths come from the user, such as settings and certificates. The size is
//! limited, because the path may lead to an endless device such as `/dev/zero`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The maximum file size, in bytes. For comparison, a certificate bundle has about 200 KB.
pub(crate) const MAX_FILE_BYTES: u64 = 4 << 20;

/// Reads a file, a pipe or a device to its end.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Read one byte more than the limit, to detect a file that is too long.
    let read = File::open(trimmed(path))?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if u64::try_from(read).is_ok_and(|read| read <= MAX_FILE_BYTES) {
        return Ok(bytes);
    }
    let problem = format!("it has more than {} MiB; check the path", MAX_FILE_BYTES >> 20);
    Err(io::Error::new(io::ErrorKind::FileTooLarge, problem))
}

/// Trims white space around a path, but only if the trimmed path exists and the original does not.
pub(crate) fn trimmed(path: &Path) -> &Path {
    let Some(text) = path.to_str() else { return path };
    let short = Path::new(crate::backend::settings::typos::trim(text));
    if short == path || path.exists() || !short.exists() {
        return path;
    }

    short
}

/// Whether the path is a pipe or a device, which cannot be read a second time.
pub(crate) fn is_stream(path: &Path) -> bool {
    path.metadata().is_ok_and(|data| !data.is_file())
}

/// Makes a path absolute, so that it still names the same file after the working directory changes.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(trimmed(path)).unwrap_or_else(|_| path.to_owned())
}

/// Reads text in UTF-8, or in UTF-16 with a byte order mark, as some editors write it. An error
/// never quotes the content, which may be a password.
#[cfg(feature = "_text")]
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    let invalid =
        |problem: &str| io::Error::new(io::ErrorKind::InvalidData, format!("{problem}; save it as UTF-8"));

    // Such a file is often valid UTF-8 too, and would give a password full of zero bytes.
    let bytes = read(path)?;
    if let [0, _, ..] | [_, 0, ..] = bytes[..] {
        return Err(invalid("it is UTF-16 without a byte order mark"));
    }

    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        let line = 1 + text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER)).count();
        return Err(invalid(&format!("line {line} is not valid {}", encoding.name())));
    }
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(feature = "_text")]
    fn editor_text_is_read_or_refused_with_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read_text(file.path()).map_err(|error| error.to_string())
        };
        let good = "a = 'Zürich \u{1f512} \u{feff}\u{fffd}'\r\n";
        let wide = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            mark.iter().copied().chain(good.encode_utf16().flat_map(bytes)).collect()
        };

        for bytes in [
            good.as_bytes().to_vec(),
            ["\u{feff}", good].concat().into_bytes(),
            wide(&[0xFF, 0xFE], u16::to_le_bytes),
            wide(&[0xFE, 0xFF], u16::to_be_bytes),
        ] {
            assert_eq!(text(&bytes).as_deref(), Ok(good));
        }

        for (bytes, problem) in [
            (&b"a = 1\nb = 'Z\xFCrich'\n"[..], "line 2 is not valid UTF-8"),
            (b"p\0w\0", "it is UTF-16 without a byte order mark"),
            (b"\0p\0w", "it is UTF-16 without a byte order mark"),
            (b"\xFF\xFEa", "line 1 is not valid UTF-16LE"),
            (b"\xFE\xFF\0\n\xD8\0\0a", "line 2 is not valid UTF-16BE"),
        ] {
            assert_eq!(text(bytes), Err(format!("{problem}; save it as UTF-8")));
        }
    }

    #[test]
    fn endless_and_oversized_files_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let file = File::create(&path).unwrap();
        for (length, is_good) in [(0, true), (MAX_FILE_BYTES, true), (MAX_FILE_BYTES + 1, false)] {
            file.set_len(length).unwrap();
            let read = read(&path).map(|bytes| bytes.len() as u64);
            assert_eq!(read.ok(), is_good.then_some(length), "{length} bytes");
        }
        #[cfg(unix)]
        assert_eq!(read(Path::new("/dev/zero")).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        assert!(read(folder.path()).is_err(), "a folder");
    }
}
