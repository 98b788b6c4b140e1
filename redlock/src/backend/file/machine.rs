//! Identifies the clock behind the times in the records, by the machine's boot id and the time
//! namespace.

#[cfg(unix)]
use std::io;
use std::path::Path;

/// The id of the machine's own time namespace, which is a constant of the kernel.
#[cfg(any(target_os = "linux", test))]
const INITIAL_TIME_NAMESPACE: u64 = 0xEFFF_FFFA;

/// The identity of a clock. Only processes with the same clock can share locks, because times from
/// another clock are meaningless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Machine {
    /// Changes with every boot. Some containers (systemd-nspawn, LXC) also have their own.
    boot_id: String,
    /// The id of the time namespace, or 0 if the system has none. A namespace without an offset has
    /// the machine's clock, so it uses the id of the initial namespace.
    time_namespace: u64,
    /// The real id of a namespace without an offset. Clients up to 0.2.9 name their folder after
    /// it.
    alias: Option<u64>,
    /// The real boot id, on systems where every boot uses the same folder (macOS). It is stored in
    /// that folder.
    stamp: Option<String>,
}

impl Machine {
    #[cfg(feature = "testing")]
    pub(super) fn new(boot_id: String, time_namespace: u64) -> Self {
        Self { boot_id, time_namespace, alias: None, stamp: None }
    }

    /// Creates the identity for a time namespace that does not shift any clock, as in a container.
    #[cfg(any(target_os = "linux", test))]
    pub(super) fn without_offset(boot_id: String, time_namespace: u64) -> Self {
        Self { boot_id, time_namespace: INITIAL_TIME_NAMESPACE, alias: Some(time_namespace), stamp: None }
    }

    /// Creates an identity whose folder has the same name after every boot. We must keep that name
    /// on macOS, because clients up to 0.2.0 use it, and they refuse a directory in which another
    /// folder is in use.
    #[cfg(any(target_os = "macos", test))]
    pub(super) fn with_stamp(boot_id: String) -> Self {
        Self { boot_id: "any".to_owned(), time_namespace: 0, alias: None, stamp: Some(boot_id) }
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

        if time_namespace != INITIAL_TIME_NAMESPACE && has_no_offset(time_namespace) {
            return Ok(Self::without_offset(boot_id, time_namespace));
        }
        Ok(Self { boot_id, time_namespace, alias: None, stamp: None })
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
        self.folder_of(self.time_namespace)
    }

    /// The name that clients up to 0.2.9 give that folder in our time namespace, if it differs.
    pub(super) fn former_folder(&self) -> Option<String> {
        self.alias.map(|namespace| self.folder_of(namespace))
    }

    fn folder_of(&self, time_namespace: u64) -> String {
        format!("{FOLDER}{}-{time_namespace}", self.boot_id)
    }

    /// Whether a clock folder belongs to our time namespace. The result is only meaningful for a
    /// folder of the current boot.
    pub(super) fn shares_time_namespace(&self, folder: &Path) -> bool {
        let Some(name) = folder.file_name().and_then(|name| name.to_str()) else { return false };
        let Some((_, namespace)) = name.rsplit_once('-') else { return false };
        let Ok(namespace) = namespace.parse() else { return false };
        namespace == self.time_namespace || Some(namespace) == self.alias
    }
}

/// The prefix of the names of clock folders.
pub(super) const FOLDER: &str = "clock-";

/// Whether this process's time namespace is known to have the clocks of the initial one.
#[cfg(target_os = "linux")]
fn has_no_offset(time_namespace: u64) -> bool {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;

    let Ok(offsets) = fs::read_to_string("/proc/self/timens_offsets") else { return false };

    // That file describes the namespace of our future children, which is not ours after `unshare`.
    let Ok(of_children) = fs::metadata("/proc/self/ns/time_for_children") else { return false };
    of_children.ino() == time_namespace && are_all_zero(&offsets)
}

/// Checks the text of `timens_offsets`. Each line has a clock, seconds and nanoseconds, which are
/// relative to the initial namespace even in a nested one.
#[cfg(any(target_os = "linux", all(test, unix)))]
fn are_all_zero(offsets: &str) -> bool {
    let is_zero = |line: &str| line.split_whitespace().skip(1).eq(["0", "0"]);
    !offsets.is_empty() && offsets.lines().all(is_zero)
}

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
    fn any_offset_is_another_clock() {
        assert!(are_all_zero("monotonic           0         0\nboottime            0         0\n"));
        for boottime in ["1 0", "0 1", "-1 999999999", "0", "0 0 1", ""] {
            assert!(!are_all_zero(&format!("monotonic 0 0\nboottime {boottime}\n")), "{boottime}");
        }
        assert!(!are_all_zero(""));
    }

    #[test]
    fn this_boot_has_one_id() {
        assert_eq!(Machine::this().unwrap(), Machine::this().unwrap());
    }
}
