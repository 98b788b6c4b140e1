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
    let short = Path::new(super::typos::trim(text));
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

/// Reads text in UTF-8, or in UTF-16 with a byte order mark, as some editors write it.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    text(&read(path)?).map_err(|problem| io::Error::new(io::ErrorKind::InvalidData, problem))
}

/// Decodes the content of a file, as [`read_text`] does.
pub(super) fn text(bytes: &[u8]) -> Result<String, String> {
    match bytes {
        [0xFF, 0xFE, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] => decode_utf8(rest),
        // In UTF-16, one byte of an ASCII character is zero.
        [0, _, ..] | [_, 0, ..] => Err("it is UTF-16 without a byte order mark; save it as UTF-8".to_owned()),
        _ => decode_utf8(bytes),
    }
}

fn decode_utf16(bytes: &[u8], to_unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, odd_byte) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(to_unit).collect();

    match String::from_utf16(&units) {
        Ok(text) if odd_byte.is_empty() => Ok(text),
        _ => Err("it is not valid UTF-16; save it as UTF-8".to_owned()),
    }
}

/// Decodes UTF-8. The error names the first invalid byte and its line.
fn decode_utf8(bytes: &[u8]) -> Result<String, String> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let (good, rest) = bytes.split_at(error.valid_up_to());
        let line = 1 + good.iter().filter(|&&byte| byte == b'\n').count();
        let byte = rest.first().copied().unwrap_or_default();
        format!("line {line} is not valid UTF-8 (byte 0x{byte:02X}): is it Latin-1 or Windows-1252? Save it as UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn editor_text_is_read_or_refused_with_its_line() {
        let good = "a = 'Zürich'\r\n";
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
        assert!(
            text(b"a = 1\nb = 'Z\xFCrich'\n").unwrap_err().contains("line 2 is not valid UTF-8 (byte 0xFC)")
        );
        assert!(text(&wide(&[], u16::to_le_bytes)).unwrap_err().contains("UTF-16 without a byte order mark"));
        assert!(text(b"\xFF\xFEa").is_err());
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
