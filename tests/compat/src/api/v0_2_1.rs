//! The additions of the fifth release, 9aafe2b.

use super::*;

shapes! {
    #[non_exhaustive] enum LostReason { OtherFleet }
}
