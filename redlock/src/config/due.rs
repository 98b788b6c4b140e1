//! The conventions of due's tables, `[lock.redis]` and `[lock.memcache]`.

/// The host of an address that names none.
pub(super) const HOST: &str = "127.0.0.1";

/// Completes `:port`, which Go dials on this machine.
pub(super) fn with_host(address: &str) -> String {
    let port = address.strip_prefix(':').unwrap_or_default();
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());

    if is_port { format!("{HOST}{address}") } else { address.to_owned() }
}
