//! The additions of the sixth release, 148c960.

use super::*;

shapes! {
    #[non_exhaustive] enum Health { Panicked }
}
