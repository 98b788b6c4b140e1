//! The additions of 0.2.4, 9ad7e74, behind the feature `testing`.

use redlock::testing::lease::Event;
use redlock::testing::was_forced_to_resign;
use redlock::{Protections, Term};

const _: fn(&Term) -> bool = was_forced_to_resign;

shapes! {
    #[non_exhaustive] struct Protections { planned_failover: bool }
    #[non_exhaustive] enum Event { SetAside }
}
