//! Reads the errors of the system's resolver.

use std::ffi::CStr;
use std::io;

/// Whether a lookup has failed with `EAI_AGAIN`.
///
/// The standard library keeps only the text of that code. The text differs between C libraries, and
/// is translated once the program has called `setlocale`, so ask the C library for it.
#[allow(unsafe_code, reason = "the standard library and rustix cannot describe a resolver's error code")]
pub(crate) fn is_try_again(error: &io::Error) -> bool {
    // SAFETY: For a valid code, `gai_strerror` returns a C string that is never freed or changed.
    let text = unsafe { CStr::from_ptr(libc::gai_strerror(libc::EAI_AGAIN)) };
    error.to_string().ends_with(&*text.to_string_lossy())
}
