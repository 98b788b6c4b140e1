//! The names of permits. A semaphore is one lock for each slot, and this layout is a format that
//! all clients share.

use super::{InvalidName, LockName};

/// The prefix of every permit's name. The slot in decimal digits follows, a colon, and the
/// semaphore's name.
pub(crate) const PREFIX: &str = "#redlock:slot:";
/// The maximum number of permits. A waiter watches one name for each.
pub(crate) const MAX_PERMITS: u32 = 64;
/// The longest name of a semaphore, in bytes: the prefix, two digits and a colon come before it.
pub(crate) const MAX_NAME_BYTES: usize = LockName::MAX_BYTES - PREFIX.len() - 3;

/// The name of a permit with this slot.
pub(crate) fn name(semaphore: &LockName, slot: u32) -> Result<LockName, InvalidName> {
    let len = semaphore.as_bytes().len();
    if len > MAX_NAME_BYTES {
        return Err(InvalidName::LongSemaphore { len });
    }
    LockName::new([format!("{PREFIX}{slot}:").as_bytes(), semaphore.as_bytes()].concat())
}

/// Whether only a permit may have this name.
pub(crate) fn is_reserved(name: &LockName) -> bool {
    name.as_bytes().starts_with(PREFIX.as_bytes())
}

/// Splits the name of a permit into its semaphore and its slot. `None` for any other name.
pub(super) fn parse(name: &LockName) -> Option<(LockName, u32)> {
    let rest = name.as_bytes().strip_prefix(PREFIX.as_bytes())?;
    let colon = rest.iter().position(|&byte| byte == b':')?;
    let slot = std::str::from_utf8(&rest[..colon]).ok()?.parse().ok()?;
    let semaphore = LockName::new(&rest[colon + 1..]).ok()?;

    // Other spellings of the number, such as `07`, name other locks.
    let canonical = self::name(&semaphore, slot).ok()?;
    if canonical != *name {
        return None;
    }
    Some((semaphore, slot))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_is_named_by_its_slot_and_its_semaphore() {
        let import = LockName::new("import:7").unwrap();
        let permit = name(&import, 12).unwrap();
        assert_eq!(permit, "#redlock:slot:12:import:7");
        assert_eq!(permit.permit(), Some((import.clone(), 12)));
        assert!(is_reserved(&permit) && !is_reserved(&import));
        for odd in [
            "import",
            "#redlock:slot:",
            "#redlock:slot:x:a",
            "#redlock:slot:+1:a",
            "#redlock:slot:01:a",
            "#redlock:slot:1:",
        ] {
            assert_eq!(LockName::new(odd).unwrap().permit(), None, "{odd}");
        }
    }

    #[test]
    fn the_longest_name_of_a_semaphore_fits_with_every_slot() {
        let longest = LockName::new([b'x'; MAX_NAME_BYTES]).unwrap();
        assert_eq!(name(&longest, MAX_PERMITS - 1).unwrap().as_bytes().len(), LockName::MAX_BYTES);
        let len = MAX_NAME_BYTES + 1;
        assert_eq!(
            name(&LockName::new(vec![b'x'; len]).unwrap(), 0),
            Err(InvalidName::LongSemaphore { len })
        );
    }
}
