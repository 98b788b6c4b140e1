//! Identifies the clock behind the times in the records, by the machine's boot id and the time
//! namespace.

#[cfg(unix)]
use std::io;
use std::path::Path;

/// The id of the machine's own time namespace, which is a constant of the kernel.
const INITIAL_TIME_NAMESPACE: u64 = 0xEFFF_FFFA;

/// The [offsets](Machine::offsets) of that namespace.
const NO_OFFSETS: &str = "0 0 0 0";

/// The identity of a clock. Only processes with the same clock can share locks, because times from
/// another clock are meaningless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Machine {
    /// Changes with every boot. Some containers (systemd-nspawn, LXC) also have their own.
    boot_id: String,
    /// The id of the time namespace, or 0 if the system has none. Each namespace can have a
    /// different clock.
    time_namespace: u64,
    /// How that namespace shifts the machine's clocks, if that is known.
    offsets: Option<String>,
    /// The real boot id, on systems where every boot uses the same folder (macOS). It is stored in
    /// that folder.
    stamp: Option<String>,
}

impl Machine {
    #[cfg(feature = "testing")]
    pub(super) fn new(boot_id: String, time_namespace: u64) -> Self {
        Self { boot_id, time_namespace, offsets: None, stamp: None }
    }

    #[cfg(test)]
    pub(super) fn with_offset(time_namespace: u64, seconds: u64) -> Self {
        let offsets = Some(format!("0 0 {seconds} 0"));
        Self { boot_id: "A".to_owned(), time_namespace, offsets, stamp: None }
    }

    /// Creates an identity whose folder has the same name after every boot, `clock-any-0`. That
    /// name is part of the format on macOS: a client refuses a folder with another name while it is
    /// in use, and discards it afterwards.
    #[cfg(any(target_os = "macos", test))]
    pub(super) fn with_stamp(boot_id: String) -> Self {
        Self { boot_id: "any".to_owned(), time_namespace: 0, offsets: None, stamp: Some(boot_id) }
    }

    /// Identifies the clock of this process.
    #[cfg(target_os = "linux")]
    pub(super) fn this() -> io::Result<Self> {
        use std::fs;
        use std::os::unix::fs::MetadataExt as _;

        const SOURCE: &str = "/proc/sys/kernel/random/boot_id";

        let boot_id = parse_boot_id(&fs::read(SOURCE)?, SOURCE)?;
        let time_namespace = match fs::metadata("/proc/self/ns/time") {
            Ok(namespace) => namespace.ino(),
            // Linux before 5.6 has no time namespaces.
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
        Ok(Self { boot_id, time_namespace, offsets: read_offsets(time_namespace), stamp: None })
    }

    /// Identifies the clock of this process. We cannot use `kern.boottime` as the id, because it
    /// changes when the wall clock is set.
    #[cfg(target_os = "macos")]
    #[allow(unsafe_code, reason = "rustix has no sysctl")]
    pub(super) fn this() -> io::Result<Self> {
        let name = c"kern.bootsessionuuid";
        let mut id = [0_u8; 64];
        let mut length = id.len();

        // SAFETY: The name ends with a zero byte. The call writes at most `length` bytes to `id`,
        // and sets nothing.
        let status = unsafe {
            libc::sysctlbyname(
                name.as_ptr(),
                id.as_mut_ptr().cast(),
                &raw mut length,
                std::ptr::null_mut(),
                0,
            )
        };
        if status != 0 {
            let error = io::Error::last_os_error();
            return Err(io::Error::other(format!("{error}; let this process read the sysctl {name:?}")));
        }
        parse_boot_id(&id, &name.to_string_lossy()).map(Self::with_stamp)
    }

    pub(super) fn stamp(&self) -> Option<&str> {
        self.stamp.as_deref()
    }

    /// The name of the folder for the locks that use this clock.
    pub(super) fn folder(&self) -> String {
        format!("{FOLDER}{}-{}", self.boot_id, self.time_namespace)
    }

    /// The seconds and nanoseconds by which our time namespace shifts each clock. Namespaces of one
    /// kernel have the same clock if these are equal.
    pub(super) fn offsets(&self) -> Option<&str> {
        self.offsets.as_deref()
    }

    /// Whether a clock folder belongs to our time namespace. The result is only meaningful for a
    /// folder that is used on our kernel.
    pub(super) fn shares_time_namespace(&self, folder: &Path) -> bool {
        parse_folder(folder).is_some_and(|(_, namespace)| namespace == self.time_namespace)
    }

    pub(super) fn shares_boot(&self, folder: &Path) -> bool {
        parse_folder(folder).is_some_and(|(boot_id, _)| boot_id == self.boot_id)
    }
}

/// The offsets of a clock folder, if they follow from its name.
pub(super) fn implied_offsets(folder: &Path) -> Option<&'static str> {
    let (_, namespace) = parse_folder(folder)?;
    (namespace == INITIAL_TIME_NAMESPACE).then_some(NO_OFFSETS)
}

/// The boot id and the time namespace in the name of a clock folder.
fn parse_folder(folder: &Path) -> Option<(&str, u64)> {
    let name = folder.file_name()?.to_str()?;
    let (boot_id, namespace) = name.strip_prefix(FOLDER)?.rsplit_once('-')?;
    Some((boot_id, namespace.parse().ok()?))
}

/// Reads the offsets of this process's time namespace. They are relative to the initial namespace,
/// even in a nested one.
#[cfg(target_os = "linux")]
fn read_offsets(time_namespace: u64) -> Option<String> {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;

    if time_namespace == INITIAL_TIME_NAMESPACE {
        return Some(NO_OFFSETS.to_owned());
    }

    // The file describes the namespace of our future children, which is not ours after `unshare`.
    let of_children = fs::metadata("/proc/self/ns/time_for_children").ok()?;
    if of_children.ino() != time_namespace {
        return None;
    }

    // Each line has a clock, seconds and nanoseconds.
    let text = fs::read_to_string("/proc/self/timens_offsets").ok()?;
    let numbers: Vec<_> = text.lines().flat_map(|line| line.split_whitespace().skip(1)).collect();
    (!numbers.is_empty()).then(|| numbers.join(" "))
}

/// The prefix of the names of clock folders.
pub(super) const FOLDER: &str = "clock-";

/// Parses a UUID that is followed by a newline or by NUL bytes.
#[cfg(unix)]
fn parse_boot_id(bytes: &[u8], source: &str) -> io::Result<String> {
    let text = String::from_utf8_lossy(bytes);
    let id = text.trim_end_matches('\0').trim();
    if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{source} holds no id")));
    }
    Ok(id.to_owned())
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn boot_ids_are_parsed() {
        assert_eq!(parse_boot_id(b"0a1b-2c\n", "Linux").unwrap(), "0a1b-2c");
        assert_eq!(parse_boot_id(b"0A1B-2C\0\0\0", "macOS").unwrap(), "0A1B-2C");
        for bad in [&b""[..], b"\0\0", b"../a", b"a\0b", b"\xff"] {
            assert!(parse_boot_id(bad, "source").is_err(), "{bad:?}");
        }
    }

    #[test]
    fn this_boot_has_one_id() {
        assert_eq!(Machine::this().unwrap(), Machine::this().unwrap());
    }
}
